# Values for HashiCorp's Helm chart `vault`: a cluster of three nodes. docs/tasks/kubernetes.md shows how to use them.
server:
  image: &image
    repository: registry.example.com/coffer
    tag: latest
  # Time to transfer leadership and finish open requests.
  terminationGracePeriodSeconds: 60
  livenessProbe:
    enabled: true
    path: /v1/sys/live
  ha:
    enabled: true
    replicas: 3
    raft:
      enabled: true
      # The pod's name, so that a pod with an empty volume replaces its predecessor.
      setNodeId: true
      config: |
        {{- with .Values.site }}
        cluster_name = "{{ required "site.name is required" .name }}"
        api_addr     = "https://{{ required "site.host is required" .host }}:8200"
        site_addr    = "{{ .host }}:8201"
        {{- end }}

        listener "tcp" {
          address         = "[::]:8200"
          cluster_address = "[::]:8201"
          {{- if .Values.global.tlsDisable }}
          tls_disable     = true
          {{- else }}
          tls_cert_file   = "/vault/userconfig/coffer-tls/tls.crt"
          tls_key_file    = "/vault/userconfig/coffer-tls/tls.key"
          {{- end }}
        }

        storage "raft" {
          path = "/vault/data"
          retry_join {
            auto_join        = "provider=k8s namespace={{ .Release.Namespace }} label_selector=\"app.kubernetes.io/instance={{ .Release.Name }},component=server\""
            auto_join_scheme = "{{ include "vault.scheme" . }}"
            {{- if not .Values.global.tlsDisable }}
            leader_ca_cert_file   = "/vault/userconfig/coffer-tls/ca.crt"
            leader_tls_servername = "{{ include "vault.fullname" . }}.{{ .Release.Namespace }}.svc"
            {{- end }}
          }
        }

        service_registration "kubernetes" {}

# The agent that writes secrets into the pods of applications.
injector:
  agentImage: *image

# The agent that caches for the CSI provider.
csi:
  enabled: false
  agent:
    image: *image

# Selects all pods. The chart's default is the service of the active one, which sites.yaml turns off.
serverTelemetry:
  serviceMonitor:
    matchLabels:
      vault-internal: "true"
