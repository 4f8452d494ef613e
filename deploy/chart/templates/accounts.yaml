{{- $name := .Release.Name }}
{{- range $suffix := list "" "-setup" }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "coffer.metadata" (list $ $suffix) | nindent 2 }}
  {{- if not $suffix }}
  annotations: {{ toJson $.Values.serviceAccountAnnotations }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "coffer.metadata" (list $ $suffix) | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: "{{ $name }}{{ $suffix }}" }
subjects: [{ kind: ServiceAccount, name: "{{ $name }}{{ $suffix }}" }]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "coffer.metadata" (list . "") | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: ["{{ $name }}-site"], verbs: [get] }
  - { apiGroups: [""], resources: [secrets], resourceNames: ["{{ $name }}-authority"], verbs: [get] }
  # For the labels that show the state of each node.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, patch]
    resourceNames:
      {{- range until (int .Values.replicas) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "coffer.metadata" (list . "-setup") | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: ["{{ $name }}-site"], verbs: [get, patch] }
  - { apiGroups: [""], resources: [secrets], resourceNames: ["{{ $name }}-authority", "{{ $name }}-keys"], verbs: [get, patch] }
  # While the site joins its set, the primary must reach pods that are not ready.
  - { apiGroups: [""], resources: [services], resourceNames: ["{{ $name }}"], verbs: [patch] }
{{- if .Values.tokenReview }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: "coffer:{{ .Release.Namespace }}:{{ $name }}"
  labels:
    {{- include "coffer.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:auth-delegator" }
subjects: [{ kind: ServiceAccount, name: {{ quote $name }}, namespace: {{ quote .Release.Namespace }} }]
{{- end }}
