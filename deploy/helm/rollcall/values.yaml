# How many servers: 1, 3 or 5. Three go on when one fails.
replicas: 3

image:
  repository: rollcall
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # as [{name: registry}]

datacenter: dc1

tls:
  # A Secret with ca.crt, tls.crt and tls.key, as cert-manager writes them, for server.<datacenter>.consul:
  # HTTPS at port 8501 instead of HTTP at 8500, and TLS between servers.
  secret: ""
  # For a release that runs without TLS: the README has the steps.
  servers: require # or `offer`, `accept`
  http: false # also plain HTTP at port 8500

# Further configuration of the agent, by the keys of docs/reference/configuration.md. It is kept in a Secret, so it may have tokens.
# See "Settings for clients" in docs/guides/kubernetes.md for these two:
#   unique_service_ids: true   # pods return with the same service ID and a new address
#   registration_scope: host   # clients such as Nomad deregister services that they do not know
config: {}
configSecret: "" # an existing Secret whose .json and .hcl files are configuration, too

# The service for clients. `type`, `clusterIP`, `ipFamilyPolicy` and others of a Service's spec go here. A clusterIP of
# your own is what CoreDNS can forward to.
service:
  annotations: {}

storage:
  size: 1Gi # log 128 MiB, and three times the size of the state
  className: "" # the cluster's default

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi} # the agent keeps to it

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

nodeSelector: {}
tolerations: []
affinity: {} # instead of: no two servers on one machine, where that is possible
topologySpread: [] # as [{topologyKey: topology.kubernetes.io/zone}]
priorityClassName: ""
serviceAccountName: ""

podLabels: {}
podAnnotations: {}
env: [] # more of the container's
volumes: [] # more of the pod's
volumeMounts: []

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {} # by which your Prometheus selects
  tokenSecret: "" # a Secret with a token for agent:read in `token`, where ACLs ask for one
alerts:
  enabled: false
  labels: {}
