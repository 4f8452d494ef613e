{{- define "coffer.jobPod" -}}
metadata:
  labels:
    {{- include "coffer.labels" . | nindent 4 }}
    app.kubernetes.io/component: setup
spec:
  {{- include "coffer.podSettings" . | nindent 2 }}
  serviceAccountName: {{ .Release.Name }}-setup
  restartPolicy: OnFailure
  containers:
    - {{- include "coffer.setupContainer" . | nindent 6 }}
      command: [coffer, setup, release, {{ quote .Release.Name }}]
{{- end -}}

# No hook, because the pods become ready only through this job. A job can't be changed, so its name depends on its content.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coffer.metadata" (list . (print "-setup-" (include "coffer.jobPod" . | sha256sum | trunc 8))) | nindent 2 }}
spec:
  backoffLimit: 1000
  template:
    {{- include "coffer.jobPod" . | nindent 4 }}
