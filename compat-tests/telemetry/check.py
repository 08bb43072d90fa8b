"""Produces with librdkafka until the receiver and the topics have what is expected: check.py BROKER RECEIVED"""

import json
import sys
import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

JAVA = "apache-kafka-java"
LIBRDKAFKA = "confluent-kafka-python"
EXPECTED = {
    ("otlp", "thalweg", "thalweg_requests_total"),
    ("otlp", "thalweg", "thalweg_request_duration_seconds"),
    ("otlp", "thalweg", "kafka_topic_partition_current_offset"),
    ("otlp", "thalweg", "span Produce"),
    ("otlp", JAVA, "org.apache.kafka.producer.record.send.total"),
    ("otlp", LIBRDKAFKA, "org.apache.kafka.producer.connection.creation.total"),
    ("topic", "thalweg", "thalweg_requests_total"),
    ("topic", JAVA, "org.apache.kafka.producer.record.send.total"),
    ("topic", LIBRDKAFKA, "org.apache.kafka.producer.connection.creation.total"),
    ("audit", "IncrementalAlterConfigs", "java"),
}

Seen = set[tuple[str, str, str]]


def source(entry: Any) -> str:
    labels = {it["key"]: it["value"].get("stringValue") for it in entry["resource"]["attributes"]}
    return str(labels.get("client_software_name") or labels["service.name"])


def exported(request: Any, seen: Seen) -> None:
    for entry in request.get("resourceMetrics", []):
        for metric in (it for scope in entry["scopeMetrics"] for it in scope.get("metrics", [])):
            seen.add(("otlp", source(entry), metric["name"]))
            if metric["name"] == "thalweg_requests_total":
                assert metric["sum"]["isMonotonic"] and metric["sum"]["aggregationTemporality"] == 2
            for point in metric.get("histogram", {}).get("dataPoints", []):
                assert len(point["bucketCounts"]) == len(point["explicitBounds"]) + 1
                assert sum(map(int, point["bucketCounts"])) == int(point.get("count", 0))
                assert 0 < int(point["startTimeUnixNano"]) < int(point["timeUnixNano"])
    for entry in request.get("resourceSpans", []):
        for span in entry["scopeSpans"][0]["spans"]:
            assert 0 < int(span["startTimeUnixNano"]) < int(span["endTimeUnixNano"])
            seen.add(("otlp", source(entry), f"span {span['name']}"))


def stored(record: Any) -> tuple[str, str, str]:
    if "class_uid" in record:
        return "audit", record["api"]["operation"], record["resources"][0]["name"]
    return "topic", record.get("client", {}).get("client_software_name", "thalweg"), record["name"]


def main(broker: str, received: Path) -> None:
    producer = Producer({"bootstrap.servers": broker})
    consumer = Consumer({"bootstrap.servers": broker, "group.id": "check"})
    consumer.assign([TopicPartition(name, 0, 0) for name in ("__thalweg_metrics", "__thalweg_audit")])
    seen: Seen = set()
    lines_read = 0
    deadline = time.monotonic() + 60
    while EXPECTED - seen:
        assert time.monotonic() < deadline, f"missing: {EXPECTED - seen}"
        producer.produce("t", b"x")
        producer.flush(10)
        seen.update(stored(json.loads(it.value())) for it in consumer.consume(10_000, 0.5))
        for line in received.read_text().split("\n")[lines_read:-1]:
            exported(json.loads(line), seen)
            lines_read += 1
    consumer.close()


main(sys.argv[1], Path(sys.argv[2]))
