# Follows docs/kubernetes.md while a client outside the cluster writes. It runs on the rig's node.
source deploy/tests/common.sh
cd "$(mktemp -d -p "$HOME")"
ln -s "$top/deploy" deploy
follow() { block docs/kubernetes.md "$1" >step.sh && bash -euo pipefail step.sh; }
thalweg() { kubectl exec -i kafka-2 -- thalweg "$@"; }
pods() { kubectl get pod kafka-{0,1,2} --output 'jsonpath={..metadata.uid} {..restartCount}'; }
issue() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
        -addext basicConstraints=CA:false \
        -addext 'subjectAltName=DNS:kafka.default.svc.cluster.local,DNS:*.kafka-nodes.default.svc.cluster.local,IP:10.66.0.1' 2>/dev/null
}
evict() {
    echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}" |
        kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction" --filename -
}
check_logs() { ! grep -rE 'give-up|thalweg recover' /var/log/pods; }

export REGISTRY=localhost VERSION=1
for image in thalweg thalweg-flow; do
    ctr --namespace k8s.io images tag --force "$(ctr --namespace k8s.io images list --quiet | grep "/$image:latest")" "localhost/$image":{1,2}
done
kubectl label --overwrite namespace default pod-security.kubernetes.io/enforce=restricted
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca -keyout ca.key -out ca.crt 2>/dev/null
issue first
follow Secrets
# The rig is one small machine.
block docs/kubernetes.md Values | sed 's/{replicas: 1}/{replicas: 1, resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 256Mi}}}/' >kafka.yaml
printf '%s\n' 'requireSeparateHosts: false' 'minReadySeconds: 0' 'resources: {requests: {cpu: 100m}}' >>kafka.yaml
follow 'Install or upgrade'
kubectl exec -i deploy/kafka-flow -- thalweg-flow deploy --name total - <<'SQL'
CREATE TABLE orders (text STRING) WITH ('connector' = 'kafka', 'topic' = 'orders', 'properties.bootstrap.servers' = 'kafka:9092',
  'scan.startup.mode' = 'earliest-offset', 'format' = 'raw');
CREATE TABLE total (id INT PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'upsert-kafka', 'topic' = 'total',
  'properties.bootstrap.servers' = 'kafka:9092', 'key.format' = 'json', 'value.format' = 'json');
INSERT INTO total SELECT 1, COUNT(*) FROM orders;
SQL
[ "$(kubectl get secret kafka-flow-login --output 'jsonpath={.data.username}' | base64 --decode)" = kafka-flow ]
prints User:kafka-flow thalweg acl list
prints 'default: 128MB' kubectl exec deploy/kafka-flow -- thalweg-flow worker --help
password=$(kubectl get secret passwords --output 'jsonpath={.data.shop}' | base64 --decode)
login=(security.protocol=SASL_SSL ssl.ca.location=ca.crt sasl.mechanism=SCRAM-SHA-512 sasl.username=shop "sasl.password=$password")
refuses AUTHORIZATION_FAILED "$RIG_HOME/share/bin/thalweg" -b 10.66.0.1:30100 "${login[@]/#/-X}" topic create other
PYTHONPATH=$RIG_HOME/python ip netns exec outside python3 deploy/tests/load.py 10.66.0.1:30100,10.66.0.1:30101 orders "${login[@]}" >load.log &
load=$!
trap 'kill $load 2>/dev/null || true' EXIT
ok "a secure cluster with a job"

before=$(pods)
VERSION=2 follow 'Install or upgrade'
[ "$(pods)" != "$before" ]
check_logs
ok "a rolling upgrade"

# The upgrade has met cached DNS answers, and the other steps need not wait for them.
sed -i 's/ 30$/ 2/' "$HOME/Corefile"
before=$(pods)
issue second
follow 'Renew the certificate'
for port in 3010{0,1,2}; do eventually prints second openssl s_client -connect "10.66.0.1:$port" </dev/null; done
follow 'Add a node'
refuses 'cluster drain 3' helm upgrade kafka deploy/helm --reuse-values --set replicas=3
follow 'Remove a node'
[ "$(pods)" = "$before" ]
check_logs
ok "a renewed certificate, and four nodes and back, without a restart"

thalweg topic create large --partitions 1 --config 'leader.replication.throttled.replicas=*'
head -c 30M /dev/urandom | base64 --wrap 100000 | thalweg produce large
thalweg config set broker "" leader.replication.throttled.rate=100000
follow 'Replace a volume'
eventually prints 'catching up' curl --silent --max-time 5 kafka-0.kafka-nodes.default.svc.cluster.local:9644/readyz
sleep 10
refuses 'disruption budget' evict kafka-1
refuses 'kafka-0 is not ready' helm upgrade kafka deploy/helm --reuse-values
thalweg config delete broker "" leader.replication.throttled.rate
eventually evict kafka-1
eventually kubectl wait pod/kafka-1 --for condition=Ready=false --timeout 1s
eventually kubectl wait pod/kafka-1 --for condition=Ready
check_logs
ok "no eviction or upgrade while a replaced volume is copied"

kill $load
wait $load || { cat load.log && false; }
cat load.log
written=$(tail -n 1 load.log | jq .acknowledged)
latest() { thalweg consume "$1" --from-beginning </dev/null | tail -n 1; }
eventually prints "\"n\":$written}" latest total
ok "every write is there once, and the job has counted $written"

kubectl exec -i deploy/kafka-flow -- thalweg-flow deploy --name distinct - <<'SQL'
CREATE TABLE numbers (id INT) WITH ('connector' = 'datagen', 'fields.id.kind' = 'sequence', 'fields.id.start' = '1', 'fields.id.end' = '200000');
CREATE TABLE texts (id INT PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'upsert-kafka', 'topic' = 'texts',
  'properties.bootstrap.servers' = 'kafka:9092', 'key.format' = 'json', 'value.format' = 'json');
SET 'table.exec.mini-batch.enabled' = 'true';
INSERT INTO texts SELECT 1, COUNT(DISTINCT REPEAT(MD5(CAST(id AS STRING)), 63)) FROM numbers;
SQL
eventually prints '"n":200000}' latest texts
[ "$(kubectl get pod --output json | jq '[.items[] | select(.metadata.name | startswith("kafka-flow")) | .. | .lastState?.terminated.reason] | index("OOMKilled")')" = null ]
ok "a worker with 256 MiB has kept 400 MB of state"
helm uninstall kafka --wait
kubectl delete pvc,secret,job --all
