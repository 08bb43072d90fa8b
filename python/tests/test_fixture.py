"""Tests of the installed wheel, which `scripts/test-wheel.sh` runs."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from confluent_kafka.admin import AdminClient
from round_trip import round_trip

from thalweg import Broker, StartError


@pytest.mark.parametrize("number", range(100))
def test_each_test_has_its_own_broker(thalweg_broker: Broker, number: int) -> None:
    with round_trip({"bootstrap.servers": thalweg_broker.bootstrap_servers}, str(number).encode()):
        assert thalweg_broker.directory.is_dir()


def test_a_hundred_brokers_start_at_once() -> None:
    with ThreadPoolExecutor(100) as pool:
        brokers = list(pool.map(Broker, [1] * 100))
        assert len({broker.bootstrap_servers for broker in brokers}) == 100
        list(pool.map(Broker.stop, brokers * 2))
    assert not any(broker.directory.exists() for broker in brokers)


@pytest.mark.thalweg(nodes=3, settings={"num.partitions": 2, "auto.create.topics.enable": True})
def test_the_marker_configures_the_cluster(thalweg_broker: Broker) -> None:
    config = {"bootstrap.servers": thalweg_broker.bootstrap_servers}
    with round_trip(config, b"replicated"):
        topic = AdminClient(config).list_topics(timeout=120).topics["events"]
    assert [sorted(it.replicas) for it in topic.partitions.values()] == [[1, 2, 3]] * 2
    with build_opener(ProxyHandler({})).open(f"{thalweg_broker.http_url}/subjects") as response:
        assert response.read() == b"[]"


def test_the_listener_can_ask_for_a_password() -> None:
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config": f'{module} required user_alice="secret";',
    }
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "secret"}
    with Broker(settings=settings) as broker:
        config = {"bootstrap.servers": broker.bootstrap_servers, "security.protocol": "SASL_PLAINTEXT", **login}
        with round_trip(config, b"secured"):
            pass


def test_a_wrong_setting_is_named() -> None:
    with pytest.raises(StartError, match="num.partitions"):
        Broker(settings={"num.partitions": "many"})


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_a_killed_run_leaves_nothing(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "pytest", "-n", "4", "-k", "its_own_broker", __file__]
    with subprocess.Popen(command, env={**os.environ, "TMPDIR": str(tmp_path)}, start_new_session=True) as run:
        wait_until(lambda: len(list(tmp_path.glob("thalweg-*"))) >= 2)
        os.killpg(run.pid, signal.SIGKILL)
    wait_until(lambda: bytes(tmp_path) not in subprocess.check_output(["ps", "-Aww", "-o", "args"]))
    assert not list(tmp_path.glob("thalweg-*"))
