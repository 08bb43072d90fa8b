# Build the image with docker/build.sh, and push it to your registry.
image:
  repository: thalweg
  # The default is the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Before lowering it, drain and remove the nodes with the highest ids.
replicas: 3
clusterDomain: cluster.local

tls:
  # An existing TLS secret, with tls.crt, tls.key and ca.crt. It gives all listeners TLS, and renewals apply.
  secret: ""
auth:
  # An existing secret with the username and the password of the first user. It gives all listeners SASL and ACLs.
  secret: ""

# Gives each node a service for outside clients, and advertises its address.
external:
  # NodePort or LoadBalancer.
  type: ""
  # The advertised name, in which {id} is the node's id. Node ports default to the IPv4 address of the pod's machine.
  host: ""
  # Node 0 has this node port, node 1 the next, and so on.
  firstNodePort: 30100
  # These may contain {id} too.
  annotations: {}

# The lists topics, users, acls and quotas of `thalweg apply` go here. They are applied after each installation and upgrade.
apply:
  # Existing secrets with passwords, each mounted at /etc/thalweg/secrets/NAME.
  secrets: []
  # The kinds whose unlisted entries are deleted: topics, configs, users, acls and quotas. All but configs need their names in `scope`, as in
  # scope: {topics: [shop-*]}.
  prune: []

# For security settings of your own in `config`.
# Security protocols of the listeners CLIENT (9092) and CONTROLLER (9093): PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
clientProtocol: PLAINTEXT
controllerProtocol: PLAINTEXT

# Kafka's settings, which replace those of the chart. Keep passwords in a secret: ${dir:/etc/thalweg/secrets/NAME:KEY}.
config: {}
# Existing secrets, each mounted at /etc/thalweg/secrets/NAME.
secrets: []

networkPolicy:
  # The peers, as in a NetworkPolicy, that may reach the nodes beside the chart's own pods. If it is empty, all may.
  clients: []

racks:
  # Spreads the pods over zones, and sets broker.rack to the zone.
  enabled: false
  label: topology.kubernetes.io/zone

persistence:
  size: 20Gi
  storageClass: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi

# How long a restarted node has for catching up before the next one is restarted.
minReadySeconds: 30

# Before a pod stops, its node waits until the other replicas are in sync, and hands over its leaderships.
maintenance:
  # The longest wait. 0 turns it off.
  waitSeconds: 120
  # Needed if you set clientProtocol: the Kafka client properties of a principal with ALTER on the cluster,
  # such as /etc/thalweg/secrets/admin/client.properties.
  clientProperties: ""

# One pod for each machine. Turn it off for a cluster on a single machine.
requireSeparateHosts: true
nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
# An existing service account, such as one with an IAM role for tiered storage.
serviceAccountName: ""
env: []
envFrom: []
volumes: []
volumeMounts: []
# Any entry here removes the default user and groups, which are 1000. On OpenShift, set runAsNonRoot: true.
podSecurityContext: {}
securityContext: {}

# Workers run stream processing jobs and the console's SQL. Build their image with docker/build-flow.sh.
workers:
  replicas: 0
  image:
    repository: thalweg-flow
    tag: ""
    pullPolicy: IfNotPresent
  # An existing secret with the key client.properties: the workers' Kafka client properties, for TLS and SASL.
  # Without it, auth.secret gives them the user RELEASE-flow.
  clientSecret: ""
  # An existing secret with the keys tls.crt, tls.key and users. With it, the service RELEASE-flow answers queries on ports 9650 and 9670.
  querySecret: ""
  # Further options of `thalweg-flow worker`, such as --memory=1GB.
  args: []
  # As in a container, for secrets (THALWEG_SECRET_NAME), AWS_REGION or SSL_CERT_FILE.
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []
  # An existing service account, such as one with an IAM role.
  serviceAccountName: ""
  # The local copy of the jobs' state. A new pod restores it from the brokers.
  stateSizeLimit: 20Gi
  # Each job may use 512 MB, and all queries together 256 MB, but at most a half and a quarter of a memory limit.
  resources:
    requests:
      cpu: 500m
      memory: 1Gi
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  podLabels: {}
  podSecurityContext: {}
  securityContext: {}
