# Replaces the release's name in the names of all objects. Set it at the first installation if this chart is a
# dependency of another chart, because the volumes keep the name.
fullnameOverride: ""

servers:
  enabled: true # false installs no servers, for servers outside the Kubernetes cluster

# The number of servers: 1, 3 or 5. Three servers tolerate one failure.
replicas: 3

image:
  repository: rollcall
  tag: "" # defaults to the chart's appVersion; quote a tag such as "1.10", which YAML reads as the number 1.1
  pullPolicy: IfNotPresent
  pullSecrets: [] # for example [{name: registry}]

datacenter: dc1

# The chart generates the encryption keys and the tokens, and keeps them in the Secret NAME-credentials. ACLs deny
# requests without a token, unless config.acl.enabled is false. See "Credentials" in docs/guides/kubernetes.md.
credentials:
  enabled: true # false sets no keys and no ACLs, for a release that was installed without them
  secret: "" # the name of an existing Secret to use instead; set it for `helm template` and Argo CD

tls:
  # The name of a Secret with ca.crt, tls.crt and tls.key, valid for server.<datacenter>.consul. It enables
  # TLS between the servers, and HTTPS on port 8501 instead of HTTP on port 8500.
  secret: ""
  # Use these two values to add TLS to a running release. The README has the steps.
  servers: require # TLS between the servers: accept, offer or require
  http: false # also serve plain HTTP on port 8500

# xDS for gRPC clients, at the servers and their Service; see "Serve gRPC clients" in docs/guides/kubernetes.md.
xds:
  plain: false # port 8504, without TLS
  tls: false # port 8505; requires tls.secret

# Server settings; see docs/reference/configuration.md. They are stored in a Secret, so they can include tokens.
# They override the chart's settings, as configSecret does. Flags of the pods fix server, bootstrap_expect,
# node_name, advertise_addr, client_addr and data_dir, so other values for these are rejected here.
# See "Settings for clients" in docs/guides/kubernetes.md for these:
#   unique_service_ids: true   # pods return with the same service ID and a new address
#   registration_scope: host   # clients such as Nomad deregister services that they do not know
config: {}
configSecret: "" # the name of an existing Secret with additional .json or .hcl configuration files

# The Service for clients. You can add fields of a Service spec, such as `type`, `clusterIP` and `ipFamilyPolicy`.
# A fixed clusterIP gives CoreDNS a stable address to forward to.
service:
  annotations: {}
fallbackService:
  clusterIP: "" # a fixed second address for CoreDNS

# How the sync and the backup reach the HTTP API. The defaults suit the chart's own servers.
api:
  address: "" # with servers.enabled=false: a URL such as https://registry.example.com:8501
  caSecret: "" # the name of a Secret with ca.crt
  serverName: "" # the name in the servers' certificate, if it is not the host of the address
  clientSecret: "" # the name of a Secret with tls.crt and tls.key, if the servers require client certificates

storage:
  size: 1Gi # allow 128 MiB for the log, plus three times the size of the state
  className: "" # defaults to the cluster's default storage class

resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi} # the server sizes its memory use to fit this limit

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

nodeSelector: {}
tolerations: []
affinity: {} # replaces the default, which prefers a separate node for each server
topologySpread: [] # for example [{topologyKey: topology.kubernetes.io/zone}]
priorityClassName: ""
serviceAccountName: ""

podLabels: {}
podAnnotations: {} # these override the default prometheus.io annotations
env: [] # additional environment variables; they replace the chart's variables of the same name
volumes: [] # additional volumes
volumeMounts: []

# A client agent on every Kubernetes node. Pods reach it on ports 8500 and 8600 of their host's address.
client:
  enabled: false
  dataPath: /var/lib/rollcall-agent # a directory of the host, so that registrations survive the pod
  caSecret: "" # if the servers use TLS: the name of a Secret that has only ca.crt
  xds: # host ports for gRPC clients
    plain: false # port 8504, without TLS
    tls: false # port 8505, with the agent's automatic certificate; requires TLS to the servers
  config: {} # agent settings, such as acl.tokens; they are stored in a Secret
  configSecret: "" # the name of an existing Secret with additional configuration files
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# Registers Kubernetes Services in the catalog; see docs/guides/kubernetes-sync.md.
sync:
  enabled: false
  cluster: "" # required: a name for this Kubernetes cluster, which no other one uses with the same servers
  all: false # also select Services without the annotation consul.hashicorp.com/service-sync
  namespaces: [] # select only Services in these namespaces
  # true grants access to Services with a Role in each of `namespaces`, which must exist, instead of a ClusterRole.
  # With nodePorts=false as well, the release has no cluster-scoped object.
  namespaceRoles: false
  nodePorts: true # false withholds access to Nodes, which only Services of type NodePort need
  omitNamespace: false # name a service NAME instead of NAME-NAMESPACE
  tag: "" # the tag of every instance, instead of k8s
  expireAfter: "" # for example 5m, at least 20s: mark the instances critical when no sync has worked for this long
  tokenSecret: "" # the name of a Secret whose key `token` replaces the chart's token for the sync
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# A CronJob that saves a snapshot and uploads it; see "Schedule backups" in docs/guides/kubernetes.md.
backup:
  enabled: false
  schedule: "0 * * * *"
  suspend: false # true starts no further Jobs
  timeoutSeconds: 1800 # a Job fails after this time, including its retries
  history: false # include the history in the snapshot
  tokenSecret: "" # the name of a Secret whose key `token`, with acl:write, replaces the management token
  # Required: the container that uploads the only file in /backup. It needs `image`, and `args` or `command`. It can
  # also have imagePullPolicy, env, envFrom, resources and volumeMounts. It runs as user 8500, and can write to /tmp.
  upload: {}
  volumes: [] # additional volumes for upload.volumeMounts
  resources: # of both containers, unless upload.resources is set
    requests: {cpu: 10m, memory: 64Mi}
    limits: {memory: 512Mi}
  serviceAccountName: "" # an existing service account, for a cloud's workload identity
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# Objects for the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {} # the labels that your Prometheus selects
  services: true # also scrape the health of each service, in the job NAME-services
  # The name of a Secret whose key `token` replaces the chart's token. It needs agent:read, service:read and node:read.
  tokenSecret: ""
alerts:
  enabled: false
  labels: {}
