# Values in addition to values.yaml: the cluster initializes and unseals itself. docs/tasks/self-init.md shows how to use them.
server:
  # The first pod doesn't respond while it runs the requests, and must not be restarted then.
  livenessProbe:
    failureThreshold: 24
  volumes:
    - name: seal
      secret:
        secretName: coffer-seal
    - name: admin
      secret:
        secretName: coffer-admin
        # Needed only until the cluster exists.
        optional: true
  volumeMounts:
    - name: seal
      mountPath: /vault/seal
      readOnly: true
    - name: admin
      mountPath: /vault/admin
      readOnly: true
  ha:
    raft:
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
          {{- $name := include "vault.fullname" . }}
          {{- if gt (int .Values.server.ha.replicas) 1 }}
          {{- range until (int .Values.server.ha.replicas) }}
          retry_join {
            leader_api_addr = "{{ include "vault.scheme" $ }}://{{ $name }}-{{ . }}.{{ $name }}-internal:8200"
            {{- if not $.Values.global.tlsDisable }}
            leader_ca_cert_file   = "/vault/userconfig/coffer-tls/ca.crt"
            leader_tls_servername = "{{ $name }}.{{ $.Release.Namespace }}.svc"
            {{- end }}
          }
          {{- end }}
          {{- end }}
        }

        service_registration "kubernetes" {}

        # Prefer the seal of a KMS (docs/tasks/seals.md): this key and a volume are enough to read all data.
        seal "static" {
          current_key_id = "1"
          current_key    = "file:///vault/seal/key"
        }

        # First, so that the other requests are audited.
        initialize "audit" {
          request "stdout" {
            operation = "update"
            path      = "sys/audit/stdout"
            data      = { type = "file", options = { file_path = "stdout" } }
          }
        }

        initialize "login" {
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
            path      = "auth/userpass/users/admin"
            data = {
              password       = { eval_source = "file", eval_type = "string", path = "/vault/admin/password" }
              token_policies = ["admin"]
              token_ttl      = "1h"
            }
          }
        }
