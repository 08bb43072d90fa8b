#!/usr/bin/env bash
# Publishes readings to Mosquitto, counts them per minute with Rust operators, and prints the PostgreSQL table of anomalies.
# All servers are temporary, on $PORT, $MQTT_PORT and $POSTGRES_PORT. The first run compiles the operators' dependencies.
source "$(dirname "$0")/../flow-setup.sh"
scripts/setup.sh mqtt postgres wasm >&2
here=examples/sensor-anomalies
mqtt_port=${MQTT_PORT:-11883}
postgres_port=${POSTGRES_PORT:-15432}
database=postgres://postgres@127.0.0.1:$postgres_port/postgres
export THALWEG_SECRET_MQTT_URL=mqtt://127.0.0.1:$mqtt_port THALWEG_SECRET_DATABASE_URL=$database
PATH=$PATH:/usr/sbin

start mosquitto mosquitto -v -p "$mqtt_port"
start postgres scripts/postgres.sh "$scratch/postgres" "$postgres_port"
await psql "$database" -c 'CREATE TABLE anomalies (sensor text, minute bigint, readings int, too_hot int)'

for job in mqtt dataflow postgres; do
    "$THALWEG_FLOW_BIN" deploy "$here/$job.yaml" >&2
done
start worker "$THALWEG_FLOW_BIN" worker --state-dir "$scratch/state"
await grep -q SUBACK "$scratch/mosquitto.log"

# The last reading moves the watermark past both minutes.
while read -r sensor second celsius; do
    mosquitto_pub -h 127.0.0.1 -p "$mqtt_port" -q 1 -t "sensors/$sensor" \
        -m "{\"celsius\": $celsius, \"time\": $((1772366400 + second))000}"
done <<'READINGS'
boiler 10 78.5
pump 20 41.0
boiler 30 83.2
boiler 50 85.9
pump 70 92.4
boiler 80 79.0
pump 130 40.2
READINGS

has_rows() {
    [ "$(psql "$database" -At -c 'SELECT count(*) FROM anomalies')" -ge 2 ]
}
await has_rows
psql "$database" --csv -c "SELECT sensor, to_timestamp(minute / 1000) AT TIME ZONE 'UTC' AS minute, readings, too_hot
    FROM anomalies ORDER BY 2"
