"""Measures the time from no broker to the first record that a consumer group reads, beside Apache Kafka's.

`scripts/test-wheel.sh --bench` runs this with the path of xtask. Kafka's time includes formatting its directory. It gets the
settings that shorten a test: no initial rebalance delay, and one partition of offsets.
"""

import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager

from round_trip import round_trip

from thalweg import Broker

ROUNDS = 5
KAFKA_PORT = 22092


@contextmanager
def thalweg() -> Iterator[str]:
    with Broker() as broker:
        yield broker.bootstrap_servers


def xtask_kafka(*arguments: str) -> None:
    subprocess.run([sys.argv[1], "kafka", *arguments], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def kafka() -> Iterator[str]:
    settings = ["--override=group.initial.rebalance.delay.ms=0", "--override=offsets.topic.num.partitions=1"]
    with tempfile.TemporaryDirectory() as data:
        xtask_kafka("start", f"--data={data}", f"--port={KAFKA_PORT}", *settings)
        try:
            yield f"127.0.0.1:{KAFKA_PORT}"
        finally:
            xtask_kafka("stop", f"--data={data}")


def main() -> None:
    # The download is not part of the time.
    xtask_kafka("jars")
    times: dict[str, list[float]] = {}
    for start in [thalweg, kafka] * ROUNDS:
        began = time.perf_counter()
        with start() as servers, round_trip({"bootstrap.servers": servers}, b"first"):
            times.setdefault(start.__name__, []).append((time.perf_counter() - began) * 1000)
    for name, values in times.items():
        print(f"{name}: median {statistics.median(values):.0f} ms, from {min(values):.0f} to {max(values):.0f}")


if __name__ == "__main__":
    main()
