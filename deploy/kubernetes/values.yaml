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
        listener "tcp" {
          address         = "[::]:8200"
          cluster_address = "[::]:8201"
          tls_disable     = true
        }

        storage "raft" {
          path = "/vault/data"
          retry_join {
            auto_join        = "provider=k8s namespace={{ .Release.Namespace }} label_selector=\"app.kubernetes.io/instance={{ .Release.Name }},component=server\""
            auto_join_scheme = "http"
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
