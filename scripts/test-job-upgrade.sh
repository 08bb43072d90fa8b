#!/usr/bin/env bash
# Lets the previous release's worker start a job of each connector, kills it in mid-stream, and checks that this worker continues with exact results.
# It builds that worker unless FLOW_PREVIOUS_BIN is set.
set -euo pipefail
cd "$(dirname "$0")/.."

tests=(
    recovery::group_by_is_exact_after_kill_9
    files::files_are_copied_exactly_once_across_kills
    connectors::cdc::tables_copied_under_updates_and_kills_end_up_equal
    connectors::databases::{postgres,sqlite,duckdb}_gets_each_good_record_once
    connectors::http::requests_pass_a_webhook_and_an_http_sink_at_least_once
    connectors::jdbc::an_upsert_table_ends_up_right_through_kills
    connectors::kafka::records_go_to_kafka_and_back_exactly_once_and_unchanged
    connectors::messaging::mqtt_messages_reach_postgres_at_least_once_and_rows_match_the_topic
    connectors::messaging::nats_subjects_are_read_and_streams_exactly_once
    connectors::s3::records_go_to_s3_and_back_exactly_once
    connectors::cdc_tables::mysql::snapshots_are_exact_with_gtids
    connectors::cdc_tables::postgres::snapshots_are_exact
    connectors::histories::mysql_is_copied_in_the_same_way
    connectors::jdbc_mysql::mysql_is_read_and_written
    connectors::s3_tables::rows_go_to_files_and_back_exactly_once_through_kills
    connectors::search::opensearch_gets_the_right_documents
    iceberg::sink::kills::tables_equal_those_of_an_undisturbed_run
    iceberg::sql_sink::appends_and_upserts_are_exactly_once_under_kills
    iceberg::sql_source::a_stream_resumes_and_stops_rather_than_miss_rows
)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
previous=$(realpath "${FLOW_PREVIOUS_BIN:-$(scripts/previous-release.sh thalweg-flow)}")

FLOW_PREVIOUS_BIN=$previous scripts/flow.sh test --test process -- --exact "${tests[@]}" | tee "$work/output"
grep -q " ${#tests[@]} passed" "$work/output" || {
    echo "Some of the tests that this script names do not exist." >&2
    exit 1
}
