#!/bin/sh
# Writes the certificates of this folder anew, with OpenSSL 3.0 and keytool. All leaves share leaf.key.
set -e
cd "$(dirname "$0")"
rm -f ./*.pem ./*.key ./*.jks
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
key() {
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"
}
root() {
    key "$work/$1.key"
    openssl req -x509 -key "$work/$1.key" -days 36500 -subj /CN=root -out "$1.pem"
}
# issue NAME KEY SUBJECT ISSUER EXTENSIONS [OPTION...]. Without extensions the result is X.509 v1.
issue() {
    name=$1 key=$2 subject=$3 issuer=$4 extensions=$5
    shift 5
    if [ -n "$extensions" ]; then
        printf '%b\n' "$extensions" > "$work/extensions"
        set -- -extfile "$work/extensions" "$@"
    fi
    openssl req -new -key "$key" -subj "$subject" |
        openssl x509 -req -CA "$issuer.pem" -CAkey "$work/$issuer.key" -days 36500 "$@" -out "$name.pem"
    [ "$issuer" = ca ] || [ "$issuer" = impostor ] || cat "$issuer.pem" >> "$name.pem"
}
leaf() {
    name=$1
    shift
    issue "$name" leaf.key "$@"
}
intermediate() {
    key "$work/$1.key"
    issue "$1" "$work/$1.key" "/CN=$1" ca "$2"
}
root ca
root impostor
key leaf.key
key other.key
intermediate intermediate 'basicConstraints=critical,CA:true'
intermediate constrained 'basicConstraints=critical,CA:true\nnameConstraints=permitted;DNS:example.org'
intermediate version1 ''
hosts='subjectAltName=DNS:localhost,DNS:*.localhost,DNS:*.fluvio.test,DNS:fluvio.test,IP:127.0.0.1'

leaf server /CN=node ca "$hosts"
leaf server-auth /CN=node ca "$hosts\nextendedKeyUsage=serverAuth"
leaf v1 /CN=localhost ca ''
leaf v1-intermediate /CN=localhost intermediate ''
leaf no-san /O=Example/CN=localhost ca 'basicConstraints=CA:false'
leaf ip-san /CN=localhost ca 'subjectAltName=IP:127.0.0.1'
leaf ca-flag /CN=alice ca "$hosts\nbasicConstraints=critical,CA:true"

leaf other-san /CN=localhost ca 'subjectAltName=DNS:example.org'
leaf other-name /CN=example.org ca ''
leaf v1-expired /CN=localhost ca '' -days 0
leaf v1-forged /CN=localhost impostor ''
leaf v1-sha1 /CN=localhost ca '' -sha1
leaf v1-constrained /CN=localhost constrained ''
leaf v1-under-v1 /CN=localhost version1 ''
leaf ca-flag-expired /CN=alice ca "$hosts\nbasicConstraints=critical,CA:true" -days 0
leaf ca-flag-forged /CN=alice impostor "$hosts\nbasicConstraints=critical,CA:true"
rm impostor.pem intermediate.pem constrained.pem version1.pem

openssl pkcs8 -topk8 -in leaf.key -v1 PBE-SHA1-3DES -passout pass:secret -out leaf-3des.key
openssl pkcs8 -topk8 -in leaf.key -v1 PBE-SHA1-2DES -passout pass:secret -out leaf-2des.key
openssl ec -in leaf.key -aes128 -passout pass:secret -out leaf-traditional.key
keytool -genkeypair -alias node -dname CN=localhost -validity 36500 -storepass secret -keyalg RSA -storetype JKS \
    -keypass secret -keystore self-signed.jks
