#!/bin/sh
# Writes the stores of this folder anew, with keytool and openssl.
set -e
cd "$(dirname "$0")"
rm -f ./*.p12 ./*.jks ./*.pem
new() {
    keytool -genkeypair -alias node -dname CN=node,O=Example -ext san=dns:localhost,ip:127.0.0.1 \
        -validity 36500 -storepass secret "$@"
}
new -keyalg EC -groupname secp256r1 -storetype PKCS12 -keystore new.p12
new -keyalg RSA -keysize 2048 -storetype PKCS12 -J-Dkeystore.pkcs12.legacy -keystore old.p12
new -keyalg EC -groupname secp256r1 -storetype JKS -keypass other1 -keystore key.jks
keytool -exportcert -rfc -alias node -keystore new.p12 -storepass secret > node.pem
for type in jks p12; do
    keytool -importcert -noprompt -alias ca -file node.pem -keystore trust.$type -storepass secret \
        -storetype "$(echo $type | sed 's/jks/JKS/; s/p12/PKCS12/')"
done
openssl pkcs12 -in new.p12 -passin pass:secret -nocerts -passout pass:other1 | sed -n '/BEGIN/,/END/p' > encrypted.pem
openssl pkcs12 -in new.p12 -passin pass:secret -nocerts -nodes > plain.pem
openssl pkcs12 -export -nokeys -in node.pem -passout pass:secret -out openssl-trust.p12
openssl pkcs12 -export -inkey plain.pem -in node.pem -passout pass:secret -out openssl.p12
rm plain.pem
cat node.pem >> encrypted.pem

# A client's key and certificate.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 36500 -subj /CN=alice \
    -addext subjectAltName=IP:127.0.0.1 -passout pass:secret -keyout alice.pem -out alice.pem

# Names of every kind; subjects.txt has what Java's X500Principal.getName() prints for each.
rm -f subject-*.pem
number=0
for subject in '/C=DE/ST=NRW/L=Köln/O=Ex, Ample + Co/OU=a=b/CN=alice' '/CN= alice ' '/CN=#x\\y"z;<>' \
    '/DC=org/DC=example/UID=u1/CN=bob+OU=it' '/emailAddress=a@example.org/CN=mail' '/serialNumber=7/title=Dr/CN=x' '/street=Weg 1/CN=*.example.org'; do
    number=$((number + 1))
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -utf8 -multivalue-rdn -days 36500 \
        -keyout /dev/null -subj "$subject" -out "subject-$number.pem" 2>/dev/null
done
cat > Subjects.java <<'JAVA'
import java.io.FileInputStream;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;

class Subjects {
    public static void main(String[] files) throws Exception {
        var out = new java.io.PrintStream(System.out, true, "UTF-8");
        for (String file : files) {
            var certificate = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(file));
            out.println(certificate.getSubjectX500Principal().getName());
        }
    }
}
JAVA
java Subjects.java subject-*.pem > subjects.txt
rm Subjects.java
