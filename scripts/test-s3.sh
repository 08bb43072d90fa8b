#!/usr/bin/env bash
# Tests tiered storage against MinIO over HTTPS, on a bucket with Object Lock: objects of an earlier release,
# rotating credentials, web identity, multipart uploads, deletion and a cluster of three. Everything listens on loopback.
#   scripts/test-s3.sh    builds the broker unless THALWEG_BIN is set; installs MinIO with micromamba unless it is in PATH
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh s3
cache="${XDG_CACHE_HOME:-$HOME/.cache}/thalweg/minio"
PATH="$PATH:$cache/bin"
if ! command -v minio >/dev/null; then
    command -v micromamba >/dev/null || { echo "Install minio or micromamba, then run this again." >&2; exit 1; }
    micromamba create --quiet --yes --prefix "$cache" --channel conda-forge minio-server
fi
[ -n "${THALWEG_BIN:-}" ] || cargo build --workspace --bin thalweg
binary="$(realpath "${THALWEG_BIN:-${CARGO_TARGET_DIR:-target}/debug/thalweg}")"

work="$(mktemp -d)"
finish() {
    [ $? -eq 0 ] || tail -n 20 "$work"/*.log >&2 || true
    jobs -pr | xargs -r kill || true
    wait
    rm -rf "$work"
}
trap finish EXIT

# 0.2.0 tiered 64 of 80 records in events-0, then lost its metadata log. objects/ is its bucket, with + for /.
mkdir "$work/data"
tar -xzf broker/tests/process/old_data/data/0.2.0-expired-tiered.tar.gz -C "$work/data"
cd "$work"
mv data/objects .
"$binary" repair --data data >repair.log 2>&1

read -r s3_port kafka_port idp_port rest < <(python3 -c '
import socket
print(*[s.getsockname()[1] for s in [socket.create_server(("127.0.0.1", 0)) for _ in range(9)]])')
read -ra ports <<<"$rest"
endpoint="https://127.0.0.1:$s3_port"
idp="http://127.0.0.1:$idp_port"

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >attempt.log 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "Timed out: $*" >&2; exit 1; }
        sleep 0.3
    done
}
stop() { kill "$1"; wait "$1"; }
base64url() { basenc --base64url -w 0 | tr -d =; }
request() { curl --silent --show-error --fail-with-body --noproxy '*' --cacert ca.crt "$@"; }
signed() { request --aws-sigv4 "aws:amz:us-east-1:$1" --user "admin:$password" "${@:2}"; }
s3() { signed s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$endpoint/$1" "${@:2}"; }
objects() { s3 'older?list-type=2'; }
bucket_is_empty() { [[ "$(objects)" == *'<KeyCount>0<'* ]]; }
thalweg() { timeout 120 "$binary" -b "127.0.0.1:$kafka_port" "$@"; }

make_certificates() {
    local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1)
    mkdir certs
    "${new[@]}" -subj /CN=ca -keyout ca.key -out ca.crt
    "${new[@]}" -subj /CN=s3 -keyout certs/private.key -out certs/public.crt -CA ca.crt -CAkey ca.key \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
}

# An OpenID provider of static files, and a token that it signed.
start_identity_provider() {
    local modulus claims message
    mkdir idp
    openssl genrsa -out idp.key 2048
    modulus="$(openssl rsa -in idp.key -noout -modulus | cut -d= -f2 | basenc --base16 -d | base64url)"
    printf '{"keys":[{"kty":"RSA","kid":"1","alg":"RS256","e":"AQAB","n":"%s"}]}' "$modulus" >idp/keys
    printf '{"issuer":"%s","jwks_uri":"%s/keys"}' "$idp" "$idp" >idp/configuration
    claims="$(printf '{"iss":"%s","sub":"broker","aud":"thalweg","exp":%d}' "$idp" $((EPOCHSECONDS + 3600)) | base64url)"
    message="$(printf '{"alg":"RS256","kid":"1"}' | base64url).$claims"
    printf '%s.%s' "$message" "$(printf %s "$message" | openssl dgst -sha256 -sign idp.key | base64url)" >token
    python3 -m http.server --bind 127.0.0.1 --directory idp "$idp_port" >idp.log 2>&1 &
    eventually request "$idp/keys"
}

# Each start has a new root password, which revokes all earlier credentials.
start_minio() {
    password="$(openssl rand -hex 16)"
    env -i PATH="$PATH" HOME="$work" MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD="$password" MINIO_UPDATE=off MINIO_BROWSER=off \
        MINIO_IDENTITY_OPENID_CONFIG_URL="$idp/configuration" MINIO_IDENTITY_OPENID_CLIENT_ID=thalweg \
        MINIO_IDENTITY_OPENID_ROLE_POLICY=readwrite \
        minio server --quiet --address "127.0.0.1:$s3_port" --certs-dir certs "$work/minio" >>minio.log 2>&1 &
    minio=$!
    eventually s3 ''
}

# Replaces the credentials file with temporary credentials from MinIO's STS.
issue_credentials() {
    signed sts "$endpoint/" --data 'Action=AssumeRole&Version=2011-06-15&DurationSeconds=900' >sts.xml || return
    field() { grep -oP "<$1>\K[^<]+" sts.xml; }
    printf '[default]\naws_access_key_id = %s\naws_secret_access_key = %s\naws_session_token = %s\n' \
        "$(field AccessKeyId)" "$(field SecretAccessKey)" "$(field SessionToken)" >credentials.new
    mv credentials.new credentials
}

# The arguments are the broker's whole environment.
start_broker() {
    : >broker.log
    env -i "$@" "$binary" start --data data --properties server.properties >>broker.log 2>&1 &
    broker=$!
    eventually grep 'ready in' broker.log
}

records() { seq -f "%.0f $(printf 'x%.0s' {1..1000})" "$1" $(($2 - 1)); }
produce() { records "$2" "$3" | thalweg produce "$1" --compression none; }
has_records() { thalweg consume "$1" --from-beginning | cmp - <(records 0 "$2"); }

# Whether the record of topic $1 at offset $2 is no longer in the data directory $3.
is_remote() {
    local segments=("${3:-data}/$1"-0*/*.log)
    [ -e "${segments[0]}" ] && [ $((10#$(basename "${segments[0]}" .log))) -gt "$2" ]
}

cat >server.properties <<EOF
listeners=PLAINTEXT://127.0.0.1:$kafka_port
thalweg.metrics.listener=127.0.0.1:0
remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=200
remote.fetch.max.wait.ms=30000
log.retention.check.interval.ms=200
thalweg.tiered.s3.endpoint=$endpoint
thalweg.tiered.s3.bucket=older
thalweg.tiered.s3.prefix=kafka/
thalweg.tiered.s3.ca.file=ca.crt
EOF
make_certificates 2>openssl.log
start_identity_provider
start_minio
s3 older -X PUT -H 'x-amz-bucket-object-lock-enabled: true'
for file in objects/*; do
    s3 "older/$(basename "$file" | tr + /)" -T "$file"
done
echo '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>' >lock.xml
s3 'older?object-lock=' -T lock.xml

eventually issue_credentials
start_broker AWS_SHARED_CREDENTIALS_FILE=credentials
old="$(thalweg topic list | grep -o 'recovered-[^[:space:]]*')"
is_remote events 63
has_records "$old" 80
echo "ok: objects written by 0.2.0 are read"

thalweg topic create small -c remote.storage.enable=true -c local.retention.bytes=1 -c internal.segment.bytes=20000
stop "$minio"
start_minio
for first in 0 16 32; do
    produce small "$first" $((first + 16))
done
eventually grep '403 Forbidden' broker.log
eventually issue_credentials
eventually is_remote small 16
has_records small 48
echo "ok: revoked credentials are reported, and new ones apply without a restart"

stop "$broker"
start_broker AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ENDPOINT_URL_STS="$endpoint" \
    AWS_ROLE_ARN="arn:minio:iam:::role/$(printf thalweg | openssl dgst -sha1 -binary | base64url)"
has_records small 48
echo "ok: web identity"

thalweg topic create large -c remote.storage.enable=true -c local.retention.bytes=1 -c segment.bytes=20000000
produce large 0 22000
eventually is_remote large 18000
# The ETag of a multipart object ends with its number of parts.
objects | grep -qE '[0-9a-f]{32}-3'
has_records large 22000
echo "ok: multipart upload"

thalweg topic delete --yes "$old" small large
eventually bucket_is_empty
echo "ok: objects of deleted topics are deleted"

stop "$broker"
nodes=()
start_node() {
    env -i AWS_SHARED_CREDENTIALS_FILE=credentials "$binary" start --data "node$1" --properties "node$1.properties" >>"node$1.log" 2>&1 &
    nodes[$1]=$!
}
for node in 0 1 2; do
    grep -v ^listeners= server.properties >"node$node.properties"
    cat >>"node$node.properties" <<EOF
node.id=$node
listeners=PLAINTEXT://127.0.0.1:${ports[node]},CONTROLLER://127.0.0.1:${ports[node + 3]}
controller.listener.names=CONTROLLER
controller.quorum.voters=0@127.0.0.1:${ports[3]},1@127.0.0.1:${ports[4]},2@127.0.0.1:${ports[5]}
EOF
    start_node "$node"
done
kafka_port="${ports[0]}"
eventually thalweg topic create shared --replicas 3 \
    -c remote.storage.enable=true -c local.retention.bytes=1 -c internal.segment.bytes=20000
# Each node loses its disk in turn, so in the end the first records can only come from the bucket.
for node in 0 1 2; do
    end=$((node * 48 + 48))
    for first in $((end - 48)) $((end - 32)) $((end - 16)); do
        produce shared "$first" $((first + 16))
    done
    eventually is_remote shared $((end - 33)) "node$node"
    kill -9 "${nodes[node]}"
    wait "${nodes[node]}" 2>/dev/null || true
    rm -r "node$node"
    kafka_port="${ports[(node + 1) % 3]}"
    eventually has_records shared "$end"
    start_node "$node"
    eventually is_remote shared $((end - 33)) "node$node"
    thalweg cluster health --wait --timeout 100s >health.log
done
thalweg topic delete --yes shared
eventually bucket_is_empty
echo "ok: a cluster keeps its records through the loss of each disk, and deletes their objects"
