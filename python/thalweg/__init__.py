"""A throwaway Kafka-compatible broker for tests."""

from .broker import PROGRAM, Broker, Node, StartError

__all__ = ["PROGRAM", "Broker", "Node", "StartError"]
