{{- define "coffer.site" }}{{ .Values.site | default .Release.Name }}{{ end }}

{{- define "coffer.service" }}{{ .Release.Name }}.{{ .Release.Namespace }}.svc{{ end }}

{{- define "coffer.host" }}{{ .Values.host | default (include "coffer.service" .) }}{{ end }}

{{- define "coffer.image" }}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}

{{- /* Not empty if the pods have a monitor. */}}
{{- define "coffer.isMonitored" }}
{{- $choice := toString .Values.monitor }}
{{- if or (eq $choice "true") (and (eq $choice "auto") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor")) }}yes{{ end }}
{{- end }}

{{- /* Converts a size of the schema, such as 2Gi, to bytes. */}}
{{- define "coffer.bytes" }}
{{- mul (regexFind "^[0-9]+" .) (get (dict "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776) (regexFind "[A-Z]i$" .)) }}
{{- end }}

{{- define "coffer.labels" -}}
app.kubernetes.io/name: coffer
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "coffer.serverLabels" -}}
{{ include "coffer.labels" . }}
app.kubernetes.io/component: server
{{- end }}

{{- /* Takes the context and the suffix of the name. */}}
{{- define "coffer.metadata" -}}
name: {{ print (first .).Release.Name (last .) | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "coffer.labels" (first .) | nindent 2 }}
{{- end }}

{{- /* The settings of all pods, which meet the Pod Security Standard `restricted`. */}}
{{- define "coffer.podSettings" -}}
enableServiceLinks: false
# As process 1, a waiting command would ignore SIGTERM.
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
  {{- with .Values.podIdentity }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- with $value }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coffer.containerSettings" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "coffer.setupContainer" -}}
name: setup
image: {{ .Values.setup.image | default (include "coffer.image" .) | quote }}
{{ include "coffer.containerSettings" . }}
resources:
  requests: { cpu: 50m, memory: 64Mi }
  limits: { memory: 256Mi }
{{- end }}
