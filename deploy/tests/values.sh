# Renders the chart without a cluster.
source deploy/tests/common.sh
render() { helm install kafka deploy/helm --dry-run=client --set "$1"; }

helm lint --quiet --strict deploy/helm --values <(block docs/kubernetes.md Values)
for value in auth.sasl replicaCount persistence.storageClassName tls.secretName workers.environment image.version; do
    refuses "${value#*.}" render "$value=x"
done
refuses external.host render external.type=LoadBalancer
refuses 'apply.scope.topics must list' render 'apply.topics[0].name=a,apply.prune={topics}'
refuses 'must be a reference' render 'apply.users[0].name=a,apply.users[0].password=b'
refuses workers.clientSecret render clientProtocol=SASL_SSL,tls.secret=t,workers.replicas=1,replicas=1
refuses external.type render 'config.advertised\.listeners=x'
refuses node.id render 'config.node\.id=1'
refuses maintenance.clientProperties render clientProtocol=SSL
own_login=clientProtocol=SASL_PLAINTEXT,maintenance.clientProperties=p
refuses controllerProtocol render $own_login
render $own_login,controllerProtocol=SASL_PLAINTEXT >/dev/null
render "$own_login,config.thalweg\\.controller\\.network\\.trusted=true" >/dev/null
ok "wrong values are refused"

while IFS='|' read -r values expected; do prints "$expected" render "$values"; done <<'CASES'
global.team=shop|kind: StatefulSet
auth.secret=a|sasl.mechanism.controller.protocol=SCRAM-SHA-512
auth.secret=a,workers.replicas=1|{name: worker, mountPath: /etc/thalweg/auth
auth.secret=a,workers.replicas=1,apply.users[0].name=ann|"name": "kafka-flow"
image.tag=7|image: "thalweg:7"
tls.secret=t,external.type=NodePort|and every outside client
external.type=LoadBalancer,external.host=k-{id}.example.com|OUTSIDE://k-$(KAFKA_NODE_ID).example.com:
auth.secret=a,config.super\.users=User:b|super.users=User:b;User:${dir:
racks.enabled=true|KAFKA_BROKER_RACK
serviceAccountName=nodes|serviceAccountName: "nodes"
podSecurityContext.runAsNonRoot=true|securityContext: {"fsGroupChangePolicy":"OnRootMismatch","runAsNonRoot":true,"seccomp
networkPolicy.clients[0].podSelector.matchLabels.team=shop|"team":"shop"
clientProtocol=SSL,replicas=1|thalweg.http.listeners=https://
clientProtocol=SSL,maintenance.clientProperties=p|name: https
clientProtocol=SSL,replicas=1,config.listener\.name\.client\.ssl\.keystore\.location=a|listener.name.http.ssl.keystore.location=a
workers.replicas=1,workers.serviceAccountName=jobs|serviceAccountName: "jobs"
workers.replicas=1,workers.envFrom[0].prefix=THALWEG_SECRET_|THALWEG_SECRET_
CASES
[[ $(render 'workers.replicas=1,workers.querySecret=q,workers.args[0]=--query-sasl=PLAIN') != *--query-users* ]]
version=$(sed -n 's/^version: //p' deploy/helm/Chart.yaml)
for image in thalweg thalweg-flow; do prints "image: \"$image:$version\"" render workers.replicas=1; done
ok "values take effect"
