"""Packs the package and a broker as a wheel, and prints the file's name. `cargo xtask dist --wheel` runs this.

Usage: build_wheel.py VERSION PLATFORM_TAG BROKER NOTICES FOLDER
"""

import base64
import hashlib
import sys
import zipfile
from pathlib import Path

HERE = Path(__file__).parent
PROGRAM = "thalweg/bin/thalweg"

METADATA = """\
Metadata-Version: 2.1
Name: thalweg
Version: {version}
Summary: A Kafka-compatible broker, with a pytest fixture
License: Apache-2.0
Classifier: Framework :: Pytest
Requires-Python: >=3.9
"""

ENTRY_POINTS = b"""\
[console_scripts]
thalweg = thalweg.__main__:main

[pytest11]
thalweg = thalweg.pytest_plugin
"""


def record(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=")
    return f"{name},sha256={digest.decode()},{len(content)}\n"


def build(version: str, platform: str, broker: str, notices: str, folder: str) -> str:
    info = f"thalweg-{version}.dist-info"
    tags = "".join(f"Tag: py3-none-{tag}\n" for tag in platform.split("."))
    sources = [*sorted(HERE.glob("thalweg/*.py")), HERE / "thalweg/py.typed"]
    files = {
        **{f"thalweg/{path.name}": path.read_bytes() for path in sources},
        PROGRAM: Path(broker).read_bytes(),
        **{f"{info}/{path.name}": path.read_bytes() for path in [HERE.parent / "LICENSE", Path(notices)]},
        f"{info}/METADATA": METADATA.format(version=version).encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: thalweg\nRoot-Is-Purelib: false\n{tags}".encode(),
        f"{info}/entry_points.txt": ENTRY_POINTS,
    }
    records = "".join(record(name, content) for name, content in files.items())
    files[f"{info}/RECORD"] = f"{records}{info}/RECORD,,\n".encode()

    path = Path(folder, f"thalweg-{version}-py3-none-{platform}.whl")
    with zipfile.ZipFile(path, "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name == PROGRAM else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return path.name


if __name__ == "__main__":
    print(build(*sys.argv[1:]))
