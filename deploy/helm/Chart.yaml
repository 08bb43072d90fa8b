apiVersion: v2
name: thalweg
description: A Kafka-compatible broker cluster
type: application
version: 0.7.0
appVersion: "0.7.0"
# The node id comes from the pod index label.
kubeVersion: ">=1.28.0-0"
