apiVersion: v1
kind: Service
metadata:
  {{- include "coffer.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type | default (ternary "LoadBalancer" "ClusterIP" (ne .Values.host "")) }}
  {{- with .Values.service.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "coffer.serverLabels" . | nindent 4 }}
  ports:
    - { name: https, port: 8200 }
    - { name: tls-sites, port: 8201 }
---
# Gives the pods their names. They need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "coffer.metadata" (list . "-internal") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "coffer.serverLabels" . | nindent 4 }}
  ports:
    - { name: https, port: 8200 }
    - { name: tls-cluster, port: 8201 }
