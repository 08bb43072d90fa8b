# Renders the chart without a cluster.
source deploy/tests/common.sh
render() { helm install kafka deploy/helm --dry-run=client --set "$1"; }

helm lint --quiet --strict deploy/helm --values <(block docs/kubernetes.md Values)
for value in auth.sasl replicaCount persistence.storageClassName tls.secretName workers.environment image.version; do
    refuses "${value#*.}" render "$value=x"
done
refuses external.host render external.type=LoadBalancer
refuses 'must be a reference' render 'apply.users[0].name=a,apply.users[0].password=b'
refuses workers.clientSecret render clientProtocol=SASL_SSL,tls.secret=t,workers.replicas=1
ok "wrong values are refused"

while IFS='|' read -r values expected; do prints "$expected" render "$values"; done <<'CASES'
global.team=shop|kind: StatefulSet
config.advertised\.listeners=x|WARNING: config has advertised.listeners
clientProtocol=SASL_PLAINTEXT|WARNING: Pods stop without waiting
tls.secret=t,external.type=NodePort|and every outside client
external.type=LoadBalancer,external.host=k-{id}.example.com|OUTSIDE://k-$(KAFKA_NODE_ID).example.com:
auth.secret=a,config.super\.users=User:b|super.users=User:b;User:${dir:
racks.enabled=true|KAFKA_BROKER_RACK
serviceAccountName=nodes|serviceAccountName: "nodes"
podSecurityContext.runAsNonRoot=true|securityContext: {"fsGroupChangePolicy":"OnRootMismatch","runAsNonRoot":true,"seccomp
networkPolicy.clients[0].podSelector.matchLabels.team=shop|"team":"shop"
clientProtocol=SSL|thalweg.http.listeners=https://
clientProtocol=SSL|name: https
clientProtocol=SSL,config.listener\.name\.client\.ssl\.keystore\.location=a|listener.name.http.ssl.keystore.location=a
workers.replicas=1,workers.serviceAccountName=jobs|serviceAccountName: "jobs"
workers.replicas=1,workers.envFrom[0].prefix=THALWEG_SECRET_|THALWEG_SECRET_
CASES
[[ $(render 'workers.replicas=1,workers.querySecret=q,workers.args[0]=--query-sasl=PLAIN') != *--query-users* ]]
ok "values take effect"
