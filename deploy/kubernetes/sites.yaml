# Values in addition to values.yaml: one site of a replication set, with TLS and an outer address. docs/tasks/kubernetes.md shows how to use
# them.
global:
  tlsDisable: false

# Set both for each site.
site:
  # Name of the cluster, such as eu.
  name: ""
  # Host name at which clients and other sites reach the service below, such as eu.example.com.
  host: ""

server:
  # Passes ports 8200 and 8201 through to the unsealed pods.
  service:
    type: LoadBalancer
    publishNotReadyAddresses: false
    # Each of these would get a load balancer too.
    active:
      enabled: false
    standby:
      enabled: false
  # Contains tls.crt, tls.key and ca.crt. Not in `volumes`, because self-init.yaml replaces that list.
  extraVolumes:
    - type: secret
      name: coffer-tls
  extraEnvironmentVars:
    VAULT_CACERT: /vault/userconfig/coffer-tls/ca.crt
  ha:
    # Empties VAULT_API_ADDR, so that api_addr of the configuration applies. The chart's default is the pod's IP address.
    apiAddr: '""'
  # Coffer sizes its caches and buffers for this limit.
  resources:
    requests:
      memory: 2Gi
    limits:
      memory: 2Gi
