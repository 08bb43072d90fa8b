"""`thalweg produce` and `consume` against Confluent's serializers, in both directions. Arguments: registry URL, bootstrap server, binary."""

import datetime
import decimal
import json
import subprocess
import sys
import uuid
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry import avro, json_schema, protobuf
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2
from google.type import money_pb2  # type: ignore[import-untyped]

URL, BOOTSTRAP, BINARY = sys.argv[1:]
REGISTRY = sr.SchemaRegistryClient({"url": URL})
PRODUCER = Producer({"bootstrap.servers": BOOTSTRAP})
SETTINGS: list[dict[str, Any]] = [{}, {"schema.id.serializer": sr.header_schema_id_serializer}]


def thalweg(*words: str, text: str = "") -> str:
    command = [BINARY, "-b", BOOTSTRAP, "-X", f"schema.registry.url={URL}", *words]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def send(topic: str, value: bytes | None, headers: Any = None) -> Any:
    """The error of the delivery."""
    errors = []
    PRODUCER.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert PRODUCER.flush(30) == 0
    return errors[0]


def values(topic: str, offset: int) -> Iterator[bytes | None]:
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, offset)])
    try:
        while (message := consumer.poll(30)) is not None:
            yield message.value()
    finally:
        consumer.close()


def exchange(topic: str, serializers: list[Any], deserializer: Any, value: Any, shown: str, *options: str) -> None:
    """Python writes `value`, which `consume` shows as `shown`; `produce` encodes that, and Python reads `value` again."""
    thalweg("topic", "create", topic, "--partitions", "1", "--config", "confluent.value.schema.validation=true")
    for serializer in serializers:
        context = SerializationContext(topic, MessageField.VALUE, [])
        assert send(topic, serializer(value, context), context.headers) is None
    assert send(topic, None) is None
    assert send(topic, b"no schema").code() == KafkaError.INVALID_RECORD
    lines = thalweg("consume", topic, "--from-beginning", "--decode", "-o", "json")
    decoded = [json.loads(line)["value"] for line in lines.splitlines()]
    assert decoded[-1] is None and len(decoded) == len(serializers) + 1
    for text in decoded[:-1]:
        assert json.loads(text, parse_float=str) == json.loads(shown, parse_float=str), text
    thalweg("produce", topic, "--json", "--value-schema", "topic", *options, text=lines)
    context = SerializationContext(topic, MessageField.VALUE, [])
    read = [deserializer(data, context) for _, data in zip(decoded, values(topic, len(decoded)), strict=False)]
    assert read == [value] * len(serializers) + [None], read


def check_avro() -> None:
    def logical(kind: str, name: str, **more: object) -> dict[str, object]:
        return {"type": kind, "logicalType": name, **more}

    part = '{"type": "enum", "name": "n.Color", "symbols": ["RED", "BLUE"]}'
    thalweg("schema", "register", "cli-color", "-", text=part)
    moment = datetime.datetime(1969, 7, 20, 20, 17, 40, 123456, datetime.UTC)
    amount, zero = "-12345678901234567890123456.7890", str(uuid.UUID(int=7))
    fields: dict[str, tuple[object, object, str]] = {
        "low": ("long", -(2**63), str(-(2**63))),
        "odd": (["null", "long"], 2**53 + 1, str(2**53 + 1)),
        "choice": (["null", "int", "string"], "é", '{"string": "é"}'),
        "blob": ("bytes", b"\0\xff", '"\\u0000ÿ"'),
        "colors": ({"type": "map", "values": {"type": "array", "items": "n.Color"}}, {"a": ["BLUE"]}, '{"a": ["BLUE"]}'),
        "ratio": ("double", 0.1, "0.1"),
        "amount": (logical("bytes", "decimal", precision=30, scale=4), decimal.Decimal(amount), amount),
        "cents": (logical("fixed", "decimal", size=8, precision=9, scale=2) | {"name": "C"}, decimal.Decimal("-0.05"), "-0.05"),
        "day": (logical("int", "date"), moment.date(), '"1969-07-20"'),
        "clock": (logical("long", "time-micros"), moment.time(), '"20:17:40.123456"'),
        "at": (logical("long", "timestamp-micros"), moment, '"1969-07-20T20:17:40.123456Z"'),
        "id": (logical("string", "uuid"), uuid.UUID(zero), f'"{zero}"'),
    }
    text = json.dumps({"type": "record", "name": "All", "fields": [{"name": k, "type": v[0]} for k, v in fields.items()]})
    schema = sr.Schema(text, "AVRO", [sr.SchemaReference("n.Color", "cli-color", 1)])
    serializers = [avro.AvroSerializer(REGISTRY, schema, conf=conf) for conf in SETTINGS]
    shown = "{" + ",".join(f'"{k}": {v[2]}' for k, v in fields.items()) + "}"
    exchange("cli-avro", serializers, avro.AvroDeserializer(REGISTRY), {k: v[1] for k, v in fields.items()}, shown)


def check_json() -> None:
    thalweg("schema", "register", "cli-id", "-", "--type", "json", text='{"type": "integer"}')
    text = json.dumps({"title": "User", "type": "object", "properties": {"id": {"$ref": "id.json"}}})
    schema = sr.Schema(text, "JSON", [sr.SchemaReference("id.json", "cli-id", 1)])
    serializers = [json_schema.JSONSerializer(schema, REGISTRY, conf=conf) for conf in SETTINGS]
    value = {"id": 2**64 - 1, "name": "é"}
    deserializer = json_schema.JSONDeserializer(None, schema_registry_client=REGISTRY)
    exchange("cli-json", serializers, deserializer, value, json.dumps(value))


def check_protobuf() -> None:
    file = f"""name: "cli.proto" package: "cli" syntax: "proto3"
        dependency: ["{timestamp_pb2.DESCRIPTOR.name}", "{money_pb2.DESCRIPTOR.name}"]
        message_type {{ name: "First" field {{ name: "n" number: 1 type: TYPE_SINT64 }} }}
        message_type {{ name: "Outer"
          field {{ name: "tags" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".cli.Outer.TagsEntry" }}
          nested_type {{ name: "TagsEntry" options {{ map_entry: true }}
            field {{ name: "key" number: 1 type: TYPE_STRING }} field {{ name: "value" number: 2 type: TYPE_STRING }} }}
          nested_type {{ name: "Inner"
            field {{ name: "big_id" number: 1 type: TYPE_UINT64 }}
            field {{ name: "at" number: 2 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }}
            field {{ name: "price" number: 3 type: TYPE_MESSAGE type_name: ".google.type.Money" }} }} }}"""
    pool = descriptor_pool.Default()
    pool.AddSerializedFile(text_format.Parse(file, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    # The serializers' client caches schemas as text, which the deserializer cannot read.
    reader = sr.SchemaRegistryClient({"url": URL})
    price = {"currency_code": "EUR", "units": 3, "nanos": 0}
    cases: list[tuple[str, dict[str, Any]]] = [
        ("First", {"n": -(2**63)}),
        ("Outer.Inner", {"big_id": 2**64 - 1, "at": "2026-01-31T13:45:00.250Z", "price": price}),
    ]
    for name, fields in cases:
        kind: Any = message_factory.GetMessageClass(pool.FindMessageTypeByName(f"cli.{name}"))
        serializers = [protobuf.ProtobufSerializer(kind, REGISTRY, conf) for conf in SETTINGS]
        value, deserializer = json_format.ParseDict(fields, kind()), protobuf.ProtobufDeserializer(kind, {}, reader)
        exchange(f"cli-{name}", serializers, deserializer, value, json.dumps(fields), "--value-message", name)


for check in [check_avro, check_json, check_protobuf]:
    check()
    print(f"command line: {check.__name__} ok")
