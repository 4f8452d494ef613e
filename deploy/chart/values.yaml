# docs/tasks/kubernetes.md shows how to use these values. None of them takes a key or a password.

image:
  # Required: the image of `make package`, in your registry.
  repository: ""
  # Default: the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Required: the seal with which pods unseal themselves (docs/tasks/seals.md).
seal:
  type: static
  # A Secret whose entries become the files of /etc/coffer-seal. A static seal needs the entry `key`.
  secret: ""
  # Keys of the seal's stanza. Pass credentials with `env`, or as file:///etc/coffer-seal/ENTRY.
  config: {}

# Name of the site. Default: that of the release.
site: ""
# Whether the site joins a set with an invitation. Otherwise it begins a new set.
join: false
# Host name or IPv4 address at which operators and other sites reach the service. Default: RELEASE.NAMESPACE.svc.
host: ""
# Further hosts for the certificates. They always have RELEASE.NAMESPACE.svc, also with .cluster.local.
names: []

# Number of pods: 1, 3, 5 or 7.
replicas: 3
# Request and limit of each pod, at least 256Mi (docs/reference/sizing.md).
memory: 2Gi
# Request of each pod.
cpu: 500m
# The volume of each pod, for data, audit log and snapshots.
storage:
  size: 10Gi
  # Default: the default class.
  class: ""

service:
  # Default: LoadBalancer with a `host`, otherwise ClusterIP.
  type: ""
  annotations: {}
  # Networks that a load balancer admits. Default: all.
  sourceRanges: []
  # Time for which a stopping pod still serves, until the load balancers have dropped it.
  removalSeconds: 3

# Used once, when the site is set up.
setup:
  # For a new set: the user with all permissions, and the recovery keys.
  admin: admin
  keyShares: 5
  keyThreshold: 3
  # For a new set: whether to turn on the history, an audit file and snapshots, as `coffer site create` does.
  defaults: true
  # Image of the job and of the init containers. Default: that of the servers.
  image: ""

# RollingUpdate, or OnDelete if you delete the pods yourself.
updateStrategy: RollingUpdate
# Pods are always spread evenly over machines. Over zones: preferred, or required, which needs the zone's label on the machines.
zones: preferred
# Whether a PodMonitor scrapes all pods, on a port that serves only metrics and needs no token. auto: if Prometheus Operator is installed.
monitor: auto
monitorLabels: {}
# Whether the pods may review tokens of service accounts, for the auth method `kubernetes`.
tokenReview: true

# Further text for the configuration of the servers (docs/reference/configuration.md).
config: ""
# Variables of the servers, as in a container. Take credentials from a Secret, with valueFrom.
env: []
volumes: []
volumeMounts: []
# For the identity of the pods at a cloud provider.
serviceAccountAnnotations: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Replaces the user and the group. On OpenShift, set it to null.
podIdentity:
  runAsUser: 100
  runAsGroup: 1000
  fsGroup: 1000
