# Values in addition to self-init.yaml: `helm upgrade` replaces the pods, one at a time. docs/tasks/kubernetes.md shows how to use them.
server:
  updateStrategyType: RollingUpdate
  # A pod passes once the cluster has recovery keys, and can spare the next pod.
  readinessProbe:
    path: /v1/sys/ready?rollout=true
  service:
    publishNotReadyAddresses: false
