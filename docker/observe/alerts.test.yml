# promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: up{job="thalweg", instance="a:9644"}
        values: 1 1 0x5
      - series: up{job="thalweg", instance="b:9644"}
        values: 1x30
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="thalweg", instance="a:9644"}
        values: 1 1 _x28
      - series: thalweg_metrics_withheld{job="thalweg", instance="a:9644"}
        values: 0x30
      - series: thalweg_metrics_withheld{job="thalweg", instance="b:9644"}
        values: 1x30
      - series: thalweg_data_free_bytes{job="thalweg", instance="b:9644"}
        values: 90+0x30
      - series: thalweg_data_volume_bytes{job="thalweg", instance="b:9644"}
        values: 1000x30
      - series: kafka_consumergroup_lag{job="thalweg", instance="b:9644", consumergroup="billing", topic="orders", partition="0"}
        values: 20000+100x40
      - series: kafka_consumergroup_lag{job="thalweg", instance="b:9644", consumergroup="slow", topic="orders", partition="0"}
        values: 20000-100x40
    alert_rule_test:
      - eval_time: 1m
        alertname: NodeDown
      - eval_time: 4m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: thalweg, instance: "a:9644"}
            exp_annotations: {summary: "a:9644 is unreachable"}
      - eval_time: 6m
        alertname: MetricsWithheld
        exp_alerts:
          - exp_labels: {severity: warning, job: thalweg, instance: "b:9644"}
            exp_annotations:
              summary: "b:9644 withholds the series of topics, groups and links, so their alerts cannot fire; give the scraper credentials"
      - eval_time: 20m
        alertname: NoController
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "there is no active controller: topics and configs cannot be changed"}
      - eval_time: 15m
        alertname: DiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, job: thalweg, instance: "b:9644"}
            exp_annotations: {summary: "b:9644 has 90B of disk left, or will have none within four hours"}
      - eval_time: 35m
        alertname: GroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warning, consumergroup: billing, topic: orders}
            exp_annotations: {summary: "group billing has a growing consumer lag of 23500 in orders"}
  - name: the coordinator has a replica of only one of two partitions
    interval: 1m
    input_series:
      - series: kafka_consumergroup_lag{job="thalweg", instance="a:9644", consumergroup="billing", topic="orders", partition="0"}
        values: 7x40
      - series: kafka_consumergroup_current_offset{job="thalweg", instance="a:9644", consumergroup="billing", topic="orders", partition="0"}
        values: 100x40
      - series: kafka_consumergroup_current_offset{job="thalweg", instance="a:9644", consumergroup="billing", topic="orders", partition="1"}
        values: 500x40
      - series: kafka_topic_partition_current_offset{job="thalweg", instance="a:9644", topic="orders", partition="0"}
        values: 107x40
      - series: kafka_topic_partition_current_offset{job="thalweg", instance="b:9644", topic="orders", partition="1"}
        values: 20000+100x40
    alert_rule_test:
      - eval_time: 35m
        alertname: GroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warning, consumergroup: billing, topic: orders}
            exp_annotations: {summary: "group billing has a growing consumer lag of 23007 in orders"}
  - interval: 1m
    input_series:
      - series: thalweg_shard_stall_seconds{job="thalweg", instance="a:9644", cause="Fetch"}
        values: 0.9x10
      - series: thalweg_shard_stall_seconds{job="thalweg", instance="a:9644", cause="CreateTopics"}
        values: 0.9 0.9 0x8
      - series: thalweg_elections_total{job="thalweg", instance="a:9644"}
        values: 0 500x90
    alert_rule_test:
      - eval_time: 6m
        alertname: ShardStalls
        exp_alerts:
          - exp_labels: {severity: warning, job: thalweg, instance: "a:9644", cause: Fetch}
            exp_annotations: {summary: "Fetch keeps delaying all clients of a:9644"}
      - eval_time: 65m
        alertname: ElectionsGoOn
