# Upgrades an installation of the chart of 0.5.0 that has security settings of its own. It runs on the rig's node.
source deploy/tests/common.sh
cd "$(mktemp -d -p "$HOME")"
git -C "$top" -c 'safe.directory=*' archive 03c0ebf7 deploy/helm | tar -x
thalweg() { kubectl exec -i old-0 -- thalweg --command-config /etc/thalweg/secrets/client/client.properties "$@"; }
upgrade() { helm upgrade old "$top/deploy/helm" --reuse-values --wait --timeout 15m --set "$1"; }

cat >values.yaml <<'VALUES'
image: {repository: previous}
requireSeparateHosts: false
minReadySeconds: 0
resources: {requests: {cpu: 100m}}
clientProtocol: SASL_PLAINTEXT
controllerProtocol: SASL_PLAINTEXT
secrets: [users, client]
maintenance: {clientProperties: /etc/thalweg/secrets/client/client.properties}
networkPolicy: {clients: [{podSelector: {matchLabels: {team: shop}}}]}
workers:
  replicas: 1
  clientSecret: client
  querySecret: query
  args: [--memory=64MB]
  env: [{name: AWS_REGION, value: eu-west-1}]
  volumes: [{name: lake, emptyDir: {}}]
  volumeMounts: [{name: lake, mountPath: /lake}]
config:
  log.retention.bytes: 107374182400
  auto.create.topics.enable: false
  sasl.enabled.mechanisms: PLAIN
  sasl.mechanism.controller.protocol: PLAIN
  listener.name.client.plain.sasl.jaas.config: >-
    PlainLoginModule required user_admin="${dir:/etc/thalweg/secrets/users:admin}";
  listener.name.controller.plain.sasl.jaas.config: >-
    PlainLoginModule required username="admin" password="${dir:/etc/thalweg/secrets/users:admin}"
    user_admin="${dir:/etc/thalweg/secrets/users:admin}";
VALUES
cat >client.properties <<'CLIENT'
security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=PlainLoginModule required username="admin" password="a password";
CLIENT
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=old-flow -keyout tls.key -out tls.crt 2>/dev/null
kubectl create secret generic users --from-literal 'admin=a password'
kubectl create secret generic client --from-file client.properties
kubectl create secret generic query --from-file tls.key --from-file tls.crt --from-literal users=ann=secret
helm install old deploy/helm --values values.yaml --wait --timeout 15m
thalweg topic create events --partitions 3
PYTHONPATH=$RIG_HOME/python python3 "$top/deploy/tests/load.py" old.default.svc.cluster.local:9092 events \
    security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=admin 'sasl.password=a password' >load.log &
load=$!
trap 'kill $load 2>/dev/null || true' EXIT

upgrade image.repository=thalweg
kill $load
wait $load || { cat load.log && false; }
cat load.log
written=$(tail -n 1 load.log | jq .acknowledged)
prints log.retention.bytes=107374182400 kubectl get configmap old --output yaml
count() {
    PGPASSWORD=secret psql -XAt 'host=old-flow.default.svc.cluster.local port=9650 user=ann sslmode=require' -c "SELECT count(*), 'rows' FROM events"
}
eventually prints "$written|rows" count
ok "an upgrade in place keeps the values and all $written writes"

remedy='kubectl --namespace default delete statefulset old --cascade=foreground'
trusted='controllerProtocol=PLAINTEXT,config.thalweg\.controller\.network\.trusted=true'
refuses "$remedy" upgrade "$trusted"
$remedy
upgrade "$trusted"
eventually prints "$written|rows" count
ok "another controller protocol takes the advised joint restart"
helm uninstall old --wait
kubectl delete pvc,secret --all
