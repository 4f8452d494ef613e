{{- if include "coffer.isMonitored" . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ merge (include "coffer.labels" . | fromYaml) .Values.monitorLabels | toJson }}
spec:
  selector:
    matchLabels:
      {{- include "coffer.serverLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      path: /v1/sys/metrics
      params: { format: [prometheus] }
      tlsConfig:
        serverName: {{ include "coffer.service" . }}
        ca: { configMap: { name: {{ .Release.Name }}-site, key: ca.crt } }
      # The alerts need one job for each site, with `coffer` in its name.
      relabelings:
        - { action: replace, targetLabel: job, replacement: coffer-{{ include "coffer.site" . }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
