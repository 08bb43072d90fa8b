# For nodes that are scraped as the job "thalweg". Try it: promtool check rules alerts.yml && promtool test rules alerts.test.yml
groups:
  - name: thalweg
    rules:
      - alert: NodeDown
        expr: up{job="thalweg"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
      - alert: MetricsWithheld
        expr: thalweg_metrics_withheld{job="thalweg"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} withholds the series of topics, groups and links, so their alerts cannot fire; give the scraper credentials"
      - alert: PartitionsWithoutLeader
        expr: kafka_controller_kafkacontroller_offlinepartitionscount{job="thalweg"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are offline: they have no leader"
      - alert: NoController
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount{job="thalweg"}) or on() vector(0)) == 0 and on() count(up{job="thalweg"} == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "there is no active controller: topics and configs cannot be changed"
      - alert: StorageFails
        expr: sum by (instance, api) (increase(thalweg_request_errors_total{job="thalweg", error="KAFKA_STORAGE_ERROR"}[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} returns KAFKA_STORAGE_ERROR for {{ $labels.api }} requests: its disk is full or corrupt; check its log"
      - alert: DiskFillsUp
        expr: >-
          thalweg_data_free_bytes{job="thalweg"} < 0.1 * thalweg_data_volume_bytes{job="thalweg"}
          or predict_linear(thalweg_data_free_bytes{job="thalweg"}[1h], 4 * 3600) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left, or will have none within four hours"
      - alert: UnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions{job="thalweg"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} are under-replicated"
      - alert: SlowJournal
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(thalweg_journal_write_seconds_bucket{job="thalweg"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the p99 latency of journal writes on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
      - alert: NodeBusy
        expr: thalweg_shard_utilization_ratio{job="thalweg"} > 0.7
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the shard thread of {{ $labels.instance }} is over 70 % busy"
      - alert: DescriptorsRunOut
        expr: process_open_fds{job="thalweg"} > 0.9 * process_max_fds{job="thalweg"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} open file descriptors, over 90 % of its limit"
      # A coordinator reports lag only for partitions of which it has a replica. For the others, the leader reports the high watermark.
      - record: partition:consumer_lag:records
        expr: >-
          max by (consumergroup, topic, partition) (kafka_consumergroup_lag{job="thalweg"})
          or clamp_min(
            max by (topic, partition) (kafka_topic_partition_current_offset{job="thalweg"})
            - on (topic, partition) group_right ()
            max by (consumergroup, topic, partition) (kafka_consumergroup_current_offset{job="thalweg"}), 0)
      - alert: GroupFallsBehind
        expr: >-
          sum by (consumergroup, topic) (partition:consumer_lag:records) > 10000
          and sum by (consumergroup, topic) (delta(partition:consumer_lag:records[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "group {{ $labels.consumergroup }} has a growing consumer lag of {{ $value }} in {{ $labels.topic }}"
      - alert: CompactionFails
        expr: increase(thalweg_compactions_total{job="thalweg", outcome="failed"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to compact a partition; check its log"
      - alert: UploadsFail
        expr: increase(thalweg_tiered_failures_total{job="thalweg", kind="copy"}[10m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot upload segments to tiered storage; check its log"
      - alert: NodeHasProblem
        expr: thalweg_problems{job="thalweg"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}; run thalweg cluster health"
      - alert: MemoryRunsOut
        expr: process_resident_memory_bytes{job="thalweg"} > 0.9 * thalweg_memory_limit_bytes{job="thalweg"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of its memory limit; see thalweg_memory_bytes"
      - alert: TooManyProducers
        expr: thalweg_producer_ids{job="thalweg"} > 0.9 * thalweg_producer_ids_limit{job="thalweg"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit of producer ids; reuse producers, or add memory"
      - alert: CertificateExpires
        expr: thalweg_certificate_expiry_timestamp_seconds{job="thalweg"} - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a certificate of the {{ $labels.listener }} listener on {{ $labels.instance }} expires within two weeks"
      - alert: ShardStalls
        expr: thalweg_shard_stall_seconds{job="thalweg"} > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cause }} keeps delaying all clients of {{ $labels.instance }}"
      - alert: HeartbeatsTimeOut
        expr: increase(thalweg_peer_timeouts_total{job="thalweg"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps losing the heartbeats of another node; its log says which"
      - alert: ElectionsGoOn
        expr: sum(increase(thalweg_elections_total{job="thalweg"}[10m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "leaders have kept changing for an hour; unless nodes are being restarted or replicas moved, run thalweg cluster health"
      - alert: LinkFails
        expr: thalweg_link_partitions{job="thalweg", state="failed"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "link {{ $labels.link }} cannot copy {{ $labels.topic }}; run thalweg link status"
      - alert: LinkFallsBehind
        expr: thalweg_link_lag_records{job="thalweg"} > 10000 and delta(thalweg_link_lag_records{job="thalweg"}[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "link {{ $labels.link }} has a growing lag of {{ $value }} in {{ $labels.topic }}"
      - alert: WorkerDown
        expr: up{job="thalweg-flow"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the worker {{ $labels.instance }} is unreachable"
      - alert: JobStopped
        expr: max by (job_name) (thalweg_flow_job_running) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "job {{ $labels.job_name }} is not running; run thalweg-flow describe"
      - alert: JobFallsBehind
        expr: thalweg_flow_source_lag > 10000 and delta(thalweg_flow_source_lag[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "job {{ $labels.job_name }} has a growing lag of {{ $value }} in {{ $labels.table }}"
