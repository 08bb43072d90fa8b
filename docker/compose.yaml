# What `thalweg dev` runs: a broker with its console and schema registry, and a worker. Nothing asks for credentials, so all ports are
# published on loopback only.
#   Kafka clients    localhost:9092; in containers of this file, thalweg:29092
#   console          http://localhost:9644/ui
#   schema registry  http://localhost:9644; in containers, http://thalweg:9644
#   queries          psql -h localhost -p 9650
services:
  thalweg:
    image: ${THALWEG_IMAGE:-thalweg}
    # Without such an image, the first `up` compiles one; docker/build.sh does it outside of Docker.
    build:
      context: ..
      dockerfile: docker/Dockerfile
    hostname: thalweg
    ports:
      - "127.0.0.1:${THALWEG_PORT:-9092}:9092"
      - "127.0.0.1:${THALWEG_HTTP_PORT:-9644}:9644"
    environment:
      KAFKA_LISTENERS: OUTSIDE://:9092,INSIDE://:29092
      KAFKA_ADVERTISED_LISTENERS: OUTSIDE://localhost:${THALWEG_PORT:-9092},INSIDE://thalweg:29092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_THALWEG_HTTP_ANONYMOUS: if-open
      THALWEG_BOOTSTRAP: thalweg:29092
      THALWEG_REGISTRY: http://127.0.0.1:9644
    volumes:
      - data:/var/lib/kafka/data
    healthcheck:
      # In the small image, which has no wget: ["CMD", "/thalweg", "topic", "list", "--timeout", "2"]
      test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:9644/readyz"]
      interval: 2s
      timeout: 5s
      retries: 15
    # Long enough for a clean stop: what is under way is written, and the log is brought to its files.
    stop_grace_period: 30s
  flow:
    image: ${THALWEG_FLOW_IMAGE:-thalweg-flow}
    # Without such an image, the first `up` compiles one; docker/build.sh does it outside of Docker.
    build:
      context: ..
      dockerfile: docker/Dockerfile.flow
    command: [worker, --metrics=0.0.0.0:9645]
    ports:
      - "127.0.0.1:${THALWEG_POSTGRES_PORT:-9650}:9650"
    environment:
      THALWEG_BOOTSTRAP: thalweg:29092
      THALWEG_FLOW_POSTGRES: 0.0.0.0:9650
      THALWEG_FLOW_QUERY_UNPROTECTED: "true"
    volumes:
      - flow:/var/lib/thalweg-flow
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:9645/readyz"]
      interval: 2s
      timeout: 5s
      retries: 15
    depends_on:
      thalweg:
        condition: service_healthy
    restart: on-failure
    stop_grace_period: 30s
volumes:
  data:
  flow:
