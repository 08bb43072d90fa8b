"""The fixture `thalweg_broker`, which pytest finds once the package is installed."""

from collections.abc import Iterator

import pytest

from .broker import Broker


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "thalweg(nodes=1, settings=None): configures the fixture thalweg_broker")


@pytest.fixture
def thalweg_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """An empty Kafka-compatible broker for this test alone."""
    marker = request.node.get_closest_marker("thalweg")
    with Broker(*marker.args, **marker.kwargs) if marker else Broker() as broker:
        yield broker
