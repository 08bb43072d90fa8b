"""What a typical test does with a broker."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer


@contextmanager
def round_trip(config: dict[str, str], value: bytes) -> Iterator[None]:
    """Produces to a new topic, and reads the record in a new group. The block runs as soon as it has arrived."""
    producer = Producer(config)
    producer.produce("events", value)
    assert producer.flush(120) == 0
    with closing(Consumer({**config, "group.id": "test", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["events"])
        record = consumer.poll(120)
        assert record is not None and (record.offset(), record.value()) == (0, value)
        yield
