"""Stands in for AWS on loopback. AWS's own SDK, botocore, decides whether a signature is right.

    mock.py LIFETIME_SECONDS HTTP_PORT [MSK_PORT BROKER_PORT]

The HTTP port serves STS, a container's credentials, the instance metadata service, an Iceberg
catalog, a search cluster, and a bucket. The bucket has Object Lock, requires a KMS key, and
throttles a fifth of the uploads. The MSK port checks AWS_MSK_IAM, throttles every other
login of the first twenty, and then relays to a broker. Each event is a line on standard output.
"""

import datetime
import hashlib
import itertools
import json
import re
import socket
import struct
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

from botocore.auth import S3SigV4Auth, SigV4Auth, SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

REGION = "eu-west-1"
MODIFIED = "Thu, 01 Jan 2026 00:00:00 GMT"
serials, uploads, logins = itertools.count(), itertools.count(), itertools.count()
issued, objects = {"AKIAFILE": (Credentials("AKIAFILE", "key/file"), float("inf"))}, {}


def log(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def issue(origin):
    serial, expiry = next(serials), time.time() + lifetime_seconds
    credentials = Credentials(f"ASIA{serial}", f"key/{serial}", f"token+{serial}/=")
    issued[credentials.access_key] = credentials, expiry
    log(f"issued {origin}")
    return {
        "AccessKeyId": credentials.access_key,
        "SecretAccessKey": credentials.secret_key,
        "SessionToken" if origin == "sts" else "Token": credentials.token,
        "Expiration": datetime.datetime.fromtimestamp(expiry, datetime.UTC).isoformat(),
    }


def current(key_id, token):
    credentials, expiry = issued.get(key_id, (None, 0))
    return credentials if time.time() < expiry and token == credentials.token else None


def signature(signer, request, timestamp):
    request.context["timestamp"] = timestamp
    text = signer.string_to_sign(request, signer.canonical_request(request))
    return signer.signature(text, request)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def reply(self, status, body=b"", headers=()):
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in [("Content-Length", str(len(body))), *headers]:
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def refuse(self, status, code):
        log(f"refused {code}")
        self.reply(status, f"<Error><Code>{code}</Code></Error>")

    def is_signed(self, service, body):
        pattern = r"Credential=(\w+)/.*SignedHeaders=(.*), Signature=(\w+)"
        found = re.search(pattern, self.headers.get("Authorization", ""))
        credentials = found and current(found[1], self.headers["x-amz-security-token"])
        if not credentials or self.headers["x-amz-content-sha256"] != hashlib.sha256(body).hexdigest():
            return False
        url = urlsplit(f"http://{self.headers['Host']}{self.path}")
        request = AWSRequest(
            self.command,
            url._replace(query="").geturl(),
            {name: self.headers[name] for name in found[2].split(";")},
            params=dict(parse_qsl(url.query, keep_blank_values=True)),
        )
        signer = (S3SigV4Auth if service == "s3" else SigV4Auth)(credentials, service, REGION)
        return signature(signer, request, self.headers["x-amz-date"]) == found[3]

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = urlsplit(self.path)
        path, query = unquote(url.path), dict(parse_qsl(url.query))
        if path == "/sts" and query["WebIdentityToken"] == "identity":
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in issue("sts").items())
            result = "AssumeRoleWithWebIdentityResult"
            return self.reply(200, f"<R><{result}><Credentials>{fields}</Credentials></{result}></R>")
        if path == "/container" and self.headers["Authorization"] == "identity":
            return self.reply(200, json.dumps(issue("container")))
        if path.startswith("/latest/"):
            return self.reply(200, json.dumps(issue("instance")) if path.endswith("/role") else "role")

        service = {"v1": "glue", "_bulk": "aoss"}.get(path.split("/")[1], "s3")
        has_api_key = service == "aoss" and self.headers["Authorization"] == "ApiKey a2V5"
        if not has_api_key and not self.is_signed(service, body):
            return self.refuse(403, "AccessDenied")
        if service == "glue":
            log(f"catalog {path}")
            return self.reply(200 if path == "/v1/config" else 404, '{"overrides": {"prefix": "a%3Ab"}}')
        if service == "aoss":
            return self.bulk(body)
        return self.bucket(path.removeprefix("/bucket").lstrip("/"), query, body)

    def bulk(self, body):
        if len(body) > 1 << 20:
            return self.refuse(413, "TooLarge")
        documents = body.splitlines()[1::2]
        for document in documents:
            log(f"document {json.loads(document)['n']}")
        return self.reply(200, json.dumps({"items": [{"index": {"status": 201}}] * len(documents)}))

    def bucket(self, key, query, body):
        if "list-type" in query:
            listed = "".join(
                f"<Contents><Key>{name}</Key><Size>{len(content)}</Size>"
                "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                for name, content in sorted(objects.items())
                if name.startswith(query.get("prefix", ""))
            )
            return self.reply(200, f"<ListBucketResult>{listed}</ListBucketResult>")
        if self.command == "PUT":
            if next(uploads) % 5 == 0:
                return self.refuse(503, "SlowDown")
            encryption = [self.headers[f"x-amz-server-side-encryption{end}"] for end in ["", "-aws-kms-key-id"]]
            if encryption != ["aws:kms", "alias/lake"]:
                return self.refuse(403, "Unencrypted")
            if "x-amz-checksum-sha256" not in self.headers:
                return self.refuse(400, "InvalidRequest")
            if key in objects and self.headers["If-None-Match"]:
                return self.refuse(412, "PreconditionFailed")
            objects[key] = body
            return self.reply(200, headers=[("ETag", '"1"')])
        if key not in objects:
            return self.reply(404, "<Error><Code>NoSuchKey</Code></Error>")
        content, headers = objects[key], [("ETag", '"1"'), ("Last-Modified", MODIFIED)]
        if part := re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", "")):
            first, last = int(part[1]), min(int(part[2] or len(content)), len(content) - 1)
            headers.append(("Content-Range", f"bytes {first}-{last}/{len(content)}"))
            return self.reply(206, content[first : last + 1], headers)
        return self.reply(200, content, headers)

    do_GET = do_HEAD = do_PUT = do_POST = serve


def is_presigned(message):
    credentials = current(message["x-amz-credential"].split("/")[0], message["x-amz-security-token"])
    if not credentials:
        return False
    signer = SigV4QueryAuth(credentials, "kafka-cluster", REGION, expires=int(message["x-amz-expires"]))
    request = AWSRequest("GET", f"https://{message['host']}/", params={"Action": message["action"]})
    request.context["timestamp"] = message["x-amz-date"]
    signer._modify_request_before_signing(request)
    return signature(signer, request, message["x-amz-date"]) == message["x-amz-signature"]


def read_frame(connection):
    head = connection.recv(4, socket.MSG_WAITALL)
    return head + connection.recv(int.from_bytes(head), socket.MSG_WAITALL)


def copy(source, target):
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        pass


def relay(client, broker_port):
    with client, socket.create_connection(("127.0.0.1", broker_port)) as broker:
        while frame := read_frame(client):
            key, version, correlation = struct.unpack(">hhi", frame[4:12])
            if key == 18:  # ApiVersions
                broker.sendall(frame)
                client.sendall(read_frame(broker))
            elif key == 17 and frame.endswith(b"AWS_MSK_IAM"):  # SaslHandshake
                client.sendall(struct.pack(">iihi", 10, correlation, 0, 0))
            elif (key, version) == (36, 2) and is_presigned(json.loads(re.search(rb'\{".*\}', frame)[0])):
                if next(logins) in range(0, 20, 2):
                    text = b"[c4c1210b]: Too many connects"
                    body = struct.pack(f">ibhb{len(text)}sbqb", correlation, 0, 58, len(text) + 1, text, 1, 0, 0)
                    log("throttled by MSK")
                    return client.sendall(struct.pack(">i", len(body)) + body)
                log("connected to MSK")
                client.sendall(struct.pack(">iibhbbqb", 18, correlation, 0, 0, 0, 1, 0, 0))
                threading.Thread(target=copy, args=(broker, client), daemon=True).start()
                return copy(client, broker)
            else:
                return log("refused by MSK")


def serve_msk(listener, broker_port):
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0], broker_port), daemon=True).start()


lifetime_seconds, http_port, *msk_ports = map(int, sys.argv[1:])
if msk_ports:
    arguments = socket.create_server(("127.0.0.1", msk_ports[0])), msk_ports[1]
    threading.Thread(target=serve_msk, args=arguments, daemon=True).start()
ThreadingHTTPServer.request_queue_size = 128
server = ThreadingHTTPServer(("127.0.0.1", http_port), Handler)
log("ready")
server.serve_forever()
