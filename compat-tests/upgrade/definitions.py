"""Stores and lists the definitions of tables for scripts/test-upgrade.sh, as a worker does.

definitions.py PORT          prints the brokers' response that has all definitions
definitions.py PORT TOPIC    stores "defined-TOPIC" as the definition of that topic
"""

import socket
import ssl
import struct
import sys

DESCRIBE_CONFIGS, INCREMENTAL_ALTER_CONFIGS = 32, 44
ONE_TABLE = struct.pack(">ib", 1, 84)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def call(port: int, key: int, version: int, body: bytes) -> bytes:
    context = ssl.create_default_context(cafile="ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain("node.pem")
    plain = socket.create_connection(("127.0.0.1", port), timeout=60)
    with context.wrap_socket(plain, server_hostname="127.0.0.1") as stream:
        request = struct.pack(">hhi", key, version, 1) + string("upgrade") + body
        stream.sendall(struct.pack(">i", len(request)) + request)
        response = stream.makefile("rb")
        return response.read(int.from_bytes(response.read(4), "big"))


def main(port: str, topic: str = "") -> None:
    if not topic:
        all_entries = ONE_TABLE + string("") + struct.pack(">ib", -1, 0)
        sys.stdout.buffer.write(call(int(port), DESCRIBE_CONFIGS, 1, all_entries))
        return
    entry = struct.pack(">i", 1) + string("definition") + b"\0" + string(f"defined-{topic}")
    response = call(int(port), INCREMENTAL_ALTER_CONFIGS, 0, ONE_TABLE + string(topic) + entry + b"\0")
    # The error code follows the correlation id, the throttle time and the number of results.
    if response[12:14] != b"\0\0":
        sys.exit(f"the definition was refused: {response!r}")


main(*sys.argv[1:])
