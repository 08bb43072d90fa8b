# Build the image with docker/build.sh, and push it to your registry.
image:
  repository: thalweg
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Before lowering it, drain and remove the nodes with the highest ids.
replicas: 3
clusterDomain: cluster.local

# Security protocols of the listeners CLIENT (9092) and CONTROLLER (9093): PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
clientProtocol: PLAINTEXT
controllerProtocol: PLAINTEXT

# Kafka's settings, which replace those of the chart. Keep passwords in a secret: ${dir:/etc/thalweg/secrets/NAME:KEY}.
config: {}
# Existing secrets, each mounted at /etc/thalweg/secrets/NAME.
secrets: []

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

# One pod for each machine. Turn it off for a cluster on a single machine.
requireSeparateHosts: true
nodeSelector: {}
tolerations: []
podAnnotations: {}
