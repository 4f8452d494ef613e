# The job and `coffer site attach` add entries to these objects. Like the volumes, they outlive `helm uninstall`.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coffer.metadata" (list . "-site") | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
data:
  settings.json: {{ include "coffer.settings" . | quote }}
{{- range list "-authority" "-keys" }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "coffer.metadata" (list $ .) | nindent 2 }}
  annotations: { helm.sh/resource-policy: keep }
{{- end }}
