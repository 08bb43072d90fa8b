# Three nodes, any of which may go. Clients on this machine use localhost:9092,localhost:9093,localhost:9094, containers of this file
# node-1:29092,node-2:29092,node-3:29092. The nodes serve the console and the schema registry on localhost:9644 to 9646.
x-node: &node
  image: ${THALWEG_IMAGE:-thalweg}
  # Without such an image, the first `up` compiles one; docker/build.sh does it outside of Docker.
  build:
    context: ..
    dockerfile: docker/Dockerfile
  healthcheck:
    test: ["CMD", "/thalweg", "topic", "list", "--timeout", "2"]
    interval: 2s
    timeout: 5s
    retries: 15
  # Long enough for a clean stop: other nodes take over, and the log is brought to its files.
  stop_grace_period: 30s
x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@node-1:9093,2@node-2:9093,3@node-3:9093
  KAFKA_LISTENERS: OUTSIDE://:9092,INSIDE://:29092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_THALWEG_HTTP_ANONYMOUS: if-open
  THALWEG_BOOTSTRAP: node-1:29092,node-2:29092,node-3:29092
  THALWEG_REGISTRY: http://127.0.0.1:9644
services:
  node-1:
    <<: *node
    hostname: node-1
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9092,INSIDE://node-1:29092
    volumes: ["node-1:/var/lib/kafka/data"]
  node-2:
    <<: *node
    hostname: node-2
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9645:9644"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9093,INSIDE://node-2:29092
    volumes: ["node-2:/var/lib/kafka/data"]
  node-3:
    <<: *node
    hostname: node-3
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9646:9644"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:9094,INSIDE://node-3:29092
    volumes: ["node-3:/var/lib/kafka/data"]
volumes:
  node-1:
  node-2:
  node-3:
