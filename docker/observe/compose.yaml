# A node with Prometheus and Grafana: docker compose -f docker/observe/compose.yaml up
# Grafana is at http://localhost:3000 and shows the dashboard without a login, Prometheus with the alerts at http://localhost:9090/alerts.
version: "3.7"
services:
  thalweg:
    image: ${THALWEG_IMAGE:-thalweg}
    build:
      context: ../..
      dockerfile: docker/Dockerfile
    ports:
      - "127.0.0.1:${THALWEG_PORT:-9092}:9092"
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:${THALWEG_PORT:-9092}
    volumes:
      - data:/var/lib/kafka/data
    stop_grace_period: 30s
  prometheus:
    image: prom/prometheus:v2.53.3
    ports:
      - "127.0.0.1:9090:9090"
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./password:/etc/prometheus/password:ro
      - ./alerts.yml:/etc/prometheus/alerts.yml:ro
  grafana:
    image: grafana/grafana:11.4.0
    ports:
      - "127.0.0.1:3000:3000"
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/provisioning/dashboards/thalweg.json
    volumes:
      - ./grafana/source.yml:/etc/grafana/provisioning/datasources/source.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/dashboards.yml:ro
      - ./grafana/thalweg.json:/etc/grafana/provisioning/dashboards/thalweg.json:ro
      - ./grafana/jobs-and-links.json:/etc/grafana/provisioning/dashboards/jobs-and-links.json:ro
volumes:
  data:
