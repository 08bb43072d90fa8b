# The node of compose.yaml and any number of workers, which publish no port. Scripts name the broker as thalweg:29092.
services:
  thalweg:
    extends:
      file: compose.yaml
      service: thalweg
  flow:
    image: ${THALWEG_FLOW_IMAGE:-thalweg-flow}
    # Without such an image, the first `up` compiles one; docker/build.sh does it outside of Docker.
    build:
      context: ..
      dockerfile: docker/Dockerfile.flow
    # Local state is only a cache. Each worker has its own in its container, so `up --scale flow=3` works and `down` removes it.
    command: [worker, --metrics=0.0.0.0:9645, --state-dir=/tmp/state]
    environment:
      TMPDIR: /tmp
      THALWEG_BOOTSTRAP: thalweg:29092
    depends_on:
      thalweg:
        condition: service_healthy
    volumes:
      - flow:/var/lib/thalweg-flow
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:9645/readyz"]
      interval: 2s
      timeout: 5s
      retries: 15
    restart: on-failure
    stop_grace_period: 30s
volumes:
  data:
  flow:
