"""Runs `thalweg start --temporary`."""

from __future__ import annotations

import json
import selectors
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

PROGRAM: Path = Path(__file__).with_name("bin") / "thalweg"


class StartError(RuntimeError):
    """The broker has refused its settings, or was not ready in time."""


@dataclass(frozen=True)
class Node:
    """One node. A test may send signals to its process."""

    id: int
    address: str
    http_url: str
    pid: int
    log: Path


class Broker:
    """A running cluster on free ports of 127.0.0.1.

    It is removed with its data by `stop`, at the end of a `with` block, or when this process ends.
    `settings` are broker configs such as `{"num.partitions": 3}`, and `timeout` is in seconds.
    """

    def __init__(self, nodes: int = 1, settings: Mapping[str, object] | None = None, timeout: float = 120) -> None:
        command = [str(PROGRAM), "start", "--temporary", f"--nodes={nodes}"]
        for key, value in (settings or {}).items():
            command.append(f"--override={key}={json.dumps(value) if isinstance(value, bool) else value}")
        # In a session of its own, it survives Ctrl-C in a debugger.
        self._process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
        )
        try:
            ready = json.loads(self._ready_line(timeout))
        except BaseException:
            self.stop()
            raise
        self.bootstrap_servers: str = ready["bootstrap_servers"]
        #: The URL of the schema registry and the HTTP API.
        self.http_url: str = ready["http_url"]
        self.directory: Path = Path(ready["directory"])
        self.nodes: list[Node] = [
            Node(it["id"], it["address"], it["http_url"], it["pid"], Path(it["log"])) for it in ready["nodes"]
        ]

    def _ready_line(self, timeout: float) -> bytes:
        output = self._process.stdout
        assert output is not None
        with selectors.DefaultSelector() as selector:
            selector.register(output, selectors.EVENT_READ)
            if not selector.select(timeout):
                raise StartError(f"the broker was not ready after {timeout} s")
        errors = b""
        for line in output:
            if line.startswith(b'{"bootstrap_servers"'):
                return line
            errors += line
        raise StartError(errors.decode(errors="replace").strip() or f"the broker exited with {self._process.wait()}")

    def stop(self) -> None:
        """Returns when the processes and the directory are gone. A second call does nothing."""
        with self._process:
            self._process.terminate()

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()
