{{- /* Quotes a text for HCL, in which ${ and %{ would begin a template. */}}
{{- define "coffer.hclText" }}{{ toString . | toRawJson | replace "${" "$${" | replace "%{" "%%{" }}{{ end }}

{{- define "coffer.podUrl" }}
{{- $name := (first .).Release.Name }}https://{{ $name }}-{{ last . }}.{{ $name }}-internal:8200
{{- end }}

{{- define "coffer.config" -}}
cluster_name = "{{ include "coffer.site" . }}"
api_addr     = "https://{{ include "coffer.host" . }}:8200"
site_addr    = "{{ include "coffer.host" . }}:8201"

listener "tcp" {
  address         = "[::]:8200"
  cluster_address = "[::]:8201"
  tls_cert_file   = "/volume/node/api.crt"
  tls_key_file    = "/volume/node/api.key"
}
{{- if include "coffer.isMonitored" . }}

listener "tcp" {
  address       = "[::]:8202"
  tls_cert_file = "/volume/node/api.crt"
  tls_key_file  = "/volume/node/api.key"

  telemetry {
    metrics_only                   = true
    unauthenticated_metrics_access = true
  }
}
{{- end }}

storage "raft" {
  path = "/volume/node"
  {{- if gt (int .Values.replicas) 1 }}
  {{- range until (int .Values.replicas) }}

  retry_join {
    leader_api_addr       = "{{ include "coffer.podUrl" (list $ .) }}"
    leader_ca_cert_file   = "/volume/node/ca.crt"
    leader_tls_servername = "{{ include "coffer.service" $ }}"
  }
  {{- end }}
  {{- end }}
}

service_registration "kubernetes" {}

{{ $static := dict "current_key_id" "1" "current_key" "file:///etc/coffer-seal/key" -}}
seal "{{ .Values.seal.type }}" {
  {{- range $key, $value := merge (dict) .Values.seal.config (ternary $static (dict) (eq .Values.seal.type "static")) }}
  {{ $key }} = {{ include "coffer.hclText" $value }}
  {{- end }}
}

# The pods have this password only until the site is set up. Afterwards, empty volumes wait for their cluster.
initialize "admin" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data = {
      policy = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"patch\", \"delete\", \"list\", \"sudo\"] }"
    }
  }
  request "method" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "user" {
    operation = "update"
    path      = "auth/userpass/users/{{ .Values.setup.admin }}"
    data = {
      password       = { eval_source = "file", eval_type = "string", path = "/run/coffer/setup-password" }
      token_policies = ["admin"]
      token_ttl      = "12h"
      token_max_ttl  = "12h"
    }
  }
}
{{- with .Values.config }}

{{ . }}
{{- end }}
{{- end }}

{{- /* The values that `coffer setup release`, `coffer setup pod` and `coffer site attach` read. */}}
{{- define "coffer.settings" }}
{{- $service := include "coffer.service" . }}
{{- $host := include "coffer.host" . }}
{{- dict
  "site" (include "coffer.site" .)
  "host" $host
  "names" (without (concat (list $service (print $service ".cluster.local")) .Values.names | uniq) $host)
  "service" $service
  "firstPod" (include "coffer.podUrl" (list . 0))
  "replicas" (int .Values.replicas)
  "joins" .Values.join
  "admin" .Values.setup.admin
  "keyShares" (int .Values.setup.keyShares)
  "keyThreshold" (int .Values.setup.keyThreshold)
  "appliesDefaults" .Values.setup.defaults
  "volumeBytes" (include "coffer.bytes" .Values.storage.size | int64)
  | toJson }}
{{- end }}
