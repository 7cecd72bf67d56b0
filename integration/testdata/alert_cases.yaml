# Cases for `promtool test rules`. Samples are one minute apart. Each case compares all alerts that are
# firing, so a second alert for the same problem fails it. TestAlertRules checks that every alert has
# a firing case and a quiet case, whose names begin with the alert's.
rule_files: [../../packaging/prometheus-alerts.yaml]

tests:
  - name: ChronosDBDown fires for a single node, whatever its job is called
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1 1 0x60}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5 5 stale}
    promql_expr_test:
      - {expr: &firing 'count without (alertstate) (ALERTS{alertstate="firing"})', eval_time: 3m, exp_samples: []}
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDown", severity="critical", job="c"}'}
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDown", severity="critical", job="c"}'}

  - name: ChronosDBDown fires once for a cluster that has never started
    interval: 1m
    input_series:
      - {series: 'up{job="chronosdb", instance="1"}', values: 0x20}
      - {series: 'up{job="chronosdb", instance="2"}', values: 0x20}
      - {series: 'up{job="chronosdb", instance="3"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDown", severity="critical", job="chronosdb"}'}

  - name: ChronosDBDown fires for a cluster whose targets are gone, but not for a removed broker
    interval: 1m
    input_series:
      - {series: 'up{job="chronosdb-a", instance="1"}', values: 1 1 stale}
      - {series: 'up{job="chronosdb-b", instance="1"}', values: 1 1 stale}
      - {series: 'up{job="chronosdb-b", instance="2"}', values: 1x70}
      - {series: 'chronos_partitions{job="chronosdb-b", instance="2"}', values: 5x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDown", severity="critical", job="chronosdb-a"}'}

  - name: ChronosDBDown is quiet for a restart and for other jobs
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1 0 0 1x10}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5 stale _ 5x10}
      - {series: 'up{job="node", instance="1"}', values: 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: ChronosDBBrokerDown fires alone for a stopped broker
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1 0x10}
      - {series: 'up{job="c", instance="2"}', values: 1x11}
      - {series: 'chronos_partitions{job="c", instance="2"}', values: 5x11}
      - {series: 'chronos_cluster_brokers{job="c", instance="2", state="down"}', values: 0 1x10}
      - {series: 'chronos_condition{job="c", instance="2", condition="brokers"}', values: 0 1x10}
      - {series: 'chronos_under_replicated_partitions{job="c", instance="2"}', values: 0 5x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBBrokerDown", severity="warning", job="c", instance="1"}'}

  - name: ChronosDBBrokerDown is quiet for a rolling restart
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1 0x2 1x6}
      - {series: 'up{job="c", instance="2"}', values: 1x3 0x2 1x3}
      - {series: 'up{job="c", instance="3"}', values: 1x6 0x2 1}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5 stale _ _ 5x6}
      - {series: 'chronos_partitions{job="c", instance="3"}', values: 5x6 stale _ _ 5}
      - {series: 'chronos_cluster_brokers{job="c", instance="1", state="down"}', values: 0 stale _ _ 1x5 0}
      - {series: 'chronos_cluster_brokers{job="c", instance="3", state="down"}', values: 0 1x5 stale _ _ 0}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: []}
      - {expr: *firing, eval_time: 9m, exp_samples: []}

  - name: ChronosDBStartIsSlow fires
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1x20}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBStartIsSlow", severity="warning", job="c", instance="1"}'}

  - name: ChronosDBStartIsSlow is quiet for a recovery of ten minutes
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1x20}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5 stale _x9 5x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBConditionFailing fires for each server, but once for a cluster
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="disk_space"}', values: 2 3x5}
      - {series: 'chronos_condition{job="c", instance="1", condition="metadata_quorum"}', values: 2x5}
      - {series: 'chronos_condition{job="c", instance="2", condition="metadata_quorum"}', values: 2x5}
      - {series: 'chronos_condition{job="c", instance="3", condition="metadata_quorum"}', values: 2x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBConditionFailing", severity="critical", job="c", instance="1", condition="disk_space"}'}
          - {value: 1, labels: '{alertname="ChronosDBConditionFailing", severity="critical", job="c", condition="metadata_quorum"}'}
    alert_rule_test:
      - alertname: ChronosDBConditionFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: c, instance: "1", condition: disk_space}
            exp_annotations:
              summary: The health condition disk_space is failing on 1.
              remedy: Run "chronos doctor", which prints the cause and what to do.
          - exp_labels: {severity: critical, job: c, condition: metadata_quorum}
            exp_annotations:
              summary: The health condition metadata_quorum is failing on c.
              remedy: Run "chronos doctor", which prints the cause and what to do.

  - name: ChronosDBConditionFailing is quiet for a brief failure and a warning
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="metadata_quorum"}', values: 0 2 2 0x5}
      - {series: 'chronos_condition{job="c", instance="1", condition="disk_space"}', values: 1x8}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 8m, exp_samples: []}

  - name: ChronosDBConditionWarning fires for each server, but once for a cluster
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="disk_space"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_retention"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="2", condition="share_retention"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="3", condition="share_retention"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBConditionWarning", severity="warning", job="c", instance="1", condition="disk_space"}'}
          - {value: 1, labels: '{alertname="ChronosDBConditionWarning", severity="warning", job="c", condition="share_retention"}'}

  - name: ChronosDBConditionWarning is quiet while a broker catches up
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="catching_up"}', values: 1x10 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBCertificateExpiring fires
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="tls_certificate"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="1", condition="peer_certificate"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBCertificateExpiring", severity="warning", job="c", instance="1", condition="tls_certificate"}'}
          - {value: 1, labels: '{alertname="ChronosDBCertificateExpiring", severity="warning", job="c", instance="1", condition="peer_certificate"}'}

  - name: ChronosDBCertificateExpiring is quiet while the files are replaced
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="tls_certificate"}', values: 0 1 1 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBCAExpiring fires once for all brokers
    interval: 1m
    input_series:
      - {series: 'chronos_ca_expiry_timestamp_seconds{job="c", instance="1", flag="--peer-ca", subject="CN=a"}', values: 86400x20}
      - {series: 'chronos_ca_expiry_timestamp_seconds{job="c", instance="2", flag="--peer-ca", subject="CN=a"}', values: 86400x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBCAExpiring", severity="warning", job="c", flag="--peer-ca", subject="CN=a"}'}

  - name: ChronosDBCAExpiring is quiet for a CA that lasts another month
    interval: 1m
    input_series:
      - {series: 'chronos_ca_expiry_timestamp_seconds{job="c", instance="1", flag="--peer-ca", subject="CN=a"}', values: 2592000x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBPartitionsOffline fires
    interval: 1m
    input_series:
      - {series: 'chronos_offline_partitions{job="c", instance="1"}', values: 2x5}
      - {series: 'chronos_condition{job="c", instance="1", condition="offline_partitions"}', values: 2x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBPartitionsOffline", severity="critical", job="c", instance="1"}'}

  - name: ChronosDBPartitionsOffline is quiet for a partition that is repaired at once
    interval: 1m
    input_series:
      - {series: 'chronos_offline_partitions{job="c", instance="1"}', values: 0 1 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBConditionWarning fires once for a slow disk that all brokers report
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="slow_disks"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="2", condition="slow_disks"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBConditionWarning", severity="warning", job="c", condition="slow_disks"}'}

  - name: ChronosDBDiskHangs fires for the broker with the disk
    interval: 1m
    input_series:
      - {series: 'chronos_disk_stall_seconds{job="c", instance="1"}', values: 10+60x20}
      - {series: 'chronos_condition{job="c", instance="1", condition="disk_stall"}', values: 2x20}
      - {series: 'chronos_condition{job="c", instance="2", condition="broker_disks"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDiskHangs", severity="critical", job="c", instance="1"}'}

  - name: ChronosDBDiskHangs is quiet for one slow write
    interval: 1m
    input_series:
      - {series: 'chronos_disk_stall_seconds{job="c", instance="1"}', values: 0 8 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBDiskErrors fires for read errors, repairs and corruption
    interval: 1m
    input_series:
      - {series: 'chronos_disk_read_errors_total{job="c", instance="1"}', values: 0 1x20}
      - {series: 'chronos_repairs_total{job="c", instance="1"}', values: 0 1x20}
      - {series: 'chronos_repairs_total{job="c", instance="2"}', values: 0 1x20}
      - {series: 'chronos_scrub_corrupt_segments{job="c", instance="3"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="3", condition="corruption"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDiskErrors", severity="warning", job="c", instance="1"}'}
          - {value: 1, labels: '{alertname="ChronosDBDiskErrors", severity="warning", job="c", instance="2"}'}
          - {value: 1, labels: '{alertname="ChronosDBDiskErrors", severity="warning", job="c", instance="3"}'}

  - name: ChronosDBDiskErrors is quiet for old errors and a restart
    interval: 1m
    input_series:
      - {series: 'chronos_disk_read_errors_total{job="c", instance="1"}', values: 3x5 0x5}
      - {series: 'chronos_scrub_corrupt_segments{job="c", instance="1"}', values: 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: ChronosDBClockJumped fires alone
    interval: 1m
    input_series:
      - {series: 'chronos_clock_jump_seconds{job="c", instance="1"}', values: 3600x10}
      - {series: 'chronos_overdue_seconds{job="c", instance="1"}', values: 20+60x10}
      - {series: 'chronos_condition{job="c", instance="1", condition="clock"}', values: 2x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBClockJumped", severity="critical", job="c", instance="1"}'}

  - name: ChronosDBClockJumped is quiet for a clock that is corrected at once
    interval: 1m
    input_series:
      - {series: 'chronos_clock_jump_seconds{job="c", instance="1"}', values: 0 3600 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBRestoreUnfinished fires once and alone
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="restore"}', values: 2x20}
      - {series: 'chronos_condition{job="c", instance="2", condition="restore"}', values: 2x20}
      - {series: 'chronos_overdue_seconds{job="c", instance="1"}', values: 3600+60x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBRestoreUnfinished", severity="critical", job="c"}'}

  - name: ChronosDBRestoreUnfinished is quiet for a restore that is finished soon
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="restore"}', values: 2x10 0x10}
      - {series: 'chronos_overdue_seconds{job="c", instance="1"}', values: 3600+60x10 1800 0x9}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 11m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBDeliveriesOverdue fires although its broker has a paused partition
    interval: 1m
    input_series:
      - {series: 'chronos_overdue_seconds{job="c", instance="1"}', values: 20+60x10}
      - {series: 'chronos_paused_partitions{job="c", instance="1"}', values: 1x10}
      - {series: 'chronos_clock_jump_seconds{job="c", instance="1"}', values: 0x10}
      - {series: 'chronos_overdue_seconds{job="c", instance="2"}', values: 0x10}
      - {series: 'chronos_paused_partitions{job="c", instance="2"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDeliveriesOverdue", severity="critical", job="c", instance="1"}'}

  - name: ChronosDBDeliveriesOverdue is quiet for a pause, its resume, and a restart
    interval: 1m
    input_series:
      - {series: 'chronos_overdue_seconds{job="c", instance="1"}', values: 0x10 300 40 0x10}
      - {series: 'chronos_paused_partitions{job="c", instance="1"}', values: 1x10 0x12}
      - {series: 'chronos_overdue_seconds{job="c", instance="2"}', values: 0 stale _ 170 60 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBWaitsForRelay fires once for a topic
    interval: 1m
    input_series:
      - {series: 'chronos_input_wait_seconds{job="c", instance="1", topic="t"}', values: 0+60x10}
      - {series: 'chronos_input_wait_seconds{job="c", instance="2", topic="t"}', values: 0+60x10}
      - {series: 'chronos_condition{job="c", instance="1", condition="input_wait"}', values: 0 2x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBWaitsForRelay", severity="critical", job="c", topic="t"}'}

  - name: ChronosDBWaitsForRelay is quiet for a standby's takeover
    interval: 1m
    input_series:
      - {series: 'chronos_input_wait_seconds{job="c", instance="1", topic="t"}', values: 0 12 0x8}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: ChronosDBDeliveriesLate fires once, with either spelling of the bound
    interval: 1m
    input_series:
      - {series: 'chronos_lateness_seconds_bucket{job="c", instance="1", le="1"}', values: 0+90x20}
      - {series: 'chronos_lateness_seconds_count{job="c", instance="1"}', values: 0+100x20}
      - {series: 'chronos_lateness_seconds_bucket{job="c", instance="2", le="1.0"}', values: 0+100x20}
      - {series: 'chronos_lateness_seconds_bucket{job="c", instance="2", le="10"}', values: 0+100x20}
      - {series: 'chronos_lateness_seconds_count{job="c", instance="2"}', values: 0+100x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDeliveriesLate", severity="warning", job="c"}'}
    alert_rule_test:
      - alertname: ChronosDBDeliveriesLate
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: c}
            exp_annotations:
              summary: 5% of the scheduled records of c are delivered more than a second late.
              remedy: Check the servers' CPU and the latency of their disks. If many records have the same due time, spread them out.

  - name: ChronosDBDeliveriesLate is quiet for the backlog after a resume, and without deliveries
    interval: 1m
    input_series:
      - {series: 'chronos_lateness_seconds_bucket{job="c", instance="1", le="1"}', values: 0+100x30}
      - {series: 'chronos_lateness_seconds_count{job="c", instance="1"}', values: 0 100 90200+100x28}
      - {series: 'chronos_lateness_seconds_bucket{job="idle", instance="1", le="1"}', values: 0x30}
      - {series: 'chronos_lateness_seconds_count{job="idle", instance="1"}', values: 0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 17m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: ChronosDBConsumerLag fires for the sum over the topics
    interval: 1m
    input_series:
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5x20}
      - {series: 'kafka_consumergroup_lag_sum{job="c", instance="1", consumergroup="g", topic="a"}', values: 60000x20}
      - {series: 'kafka_consumergroup_lag_sum{job="c", instance="1", consumergroup="g", topic="b"}', values: 60000x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBConsumerLag", severity="warning", job="c", consumergroup="g"}'}

  - name: ChronosDBConsumerLag is quiet for a group that two brokers report, and for Kafka
    interval: 1m
    input_series:
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5x20}
      - {series: 'kafka_consumergroup_lag_sum{job="c", instance="1", consumergroup="g", topic="a"}', values: 60000x20}
      - {series: 'kafka_consumergroup_lag_sum{job="c", instance="2", consumergroup="g", topic="a"}', values: 60000x20}
      - {series: 'kafka_consumergroup_lag_sum{job="kafka", instance="1", consumergroup="g", topic="a"}', values: 900000x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBDeadLettersStuck fires once
    interval: 1m
    input_series:
      - {series: 'chronos_share_dead_records{job="c", instance="1", group="g"}', values: 3x5}
      - {series: 'chronos_share_dead_records{job="c", instance="1", group="h"}', values: 0x5}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_dead_letters"}', values: 2x5}
      - {series: 'chronos_condition{job="c", instance="2", condition="share_dead_letters"}', values: 2x5}
      - {series: 'chronos_condition{job="c", instance="3", condition="share_dead_letters"}', values: 2x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBDeadLettersStuck", severity="critical", job="c", group="g"}'}

  - name: ChronosDBDeadLettersStuck is quiet while dead letters make progress
    interval: 1m
    input_series:
      - {series: 'chronos_share_dead_records{job="c", instance="1", group="g"}', values: 3x5}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_dead_letters"}', values: 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBQueueFull fires once
    interval: 1m
    input_series:
      - {series: 'chronos_share_full_partitions{job="c", instance="1", group="g"}', values: 1x10}
      - {series: 'chronos_share_full_partitions{job="c", instance="2", group="g"}', values: 1x10}
      - {series: 'chronos_share_full_partitions{job="c", instance="3", group="g"}', values: 1x10}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_unfinished_jobs"}', values: 2x10}
      - {series: 'chronos_condition{job="c", instance="2", condition="share_unfinished_jobs"}', values: 2x10}
      - {series: 'chronos_condition{job="c", instance="3", condition="share_unfinished_jobs"}', values: 2x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBQueueFull", severity="critical", job="c", group="g"}'}

  - name: ChronosDBQueueFull is quiet for a burst
    interval: 1m
    input_series:
      - {series: 'chronos_share_full_partitions{job="c", instance="1", group="g"}', values: 0 1x3 0x6}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: ChronosDBQueueWithoutWorkers fires once, and only for its queue
    interval: 1m
    input_series:
      - {series: 'chronos_share_without_workers_seconds{job="c", instance="1", group="g"}', values: 0+60x30}
      - {series: 'chronos_share_without_workers_seconds{job="c", instance="2", group="h"}', values: 0x30}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_workers"}', values: 0x4 1x25}
      - {series: 'chronos_condition{job="c", instance="2", condition="share_workers"}', values: 0x4 1x25}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBQueueWithoutWorkers", severity="critical", job="c", group="g"}'}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBQueueWithoutWorkers", severity="critical", job="c", group="g"}'}

  - name: ChronosDBQueueWithoutWorkers is quiet for a slow start from zero, and for a pause
    interval: 1m
    input_series:
      - {series: 'chronos_share_without_workers_seconds{job="c", instance="1", group="g"}', values: 0x9 0+60x8 0x11}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_workers"}', values: 0x14 1x3 0x11}
      - {series: 'chronos_share_without_workers_seconds{job="c", instance="1", group="paused"}', values: 0x30}
      - {series: 'chronos_share_oldest_ready_seconds{job="c", instance="1", group="paused"}', values: 0+60x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 18m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: ChronosDBJobsRepeated fires once
    interval: 1m
    input_series:
      - {series: 'chronos_share_repeated_jobs{job="c", instance="1", group="g"}', values: 0 200x20}
      - {series: 'chronos_share_repeated_jobs{job="c", instance="2", group="g"}', values: 0 200x20}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_repeated_jobs"}', values: 0 1x20}
      - {series: 'chronos_condition{job="c", instance="2", condition="share_repeated_jobs"}', values: 0 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBJobsRepeated", severity="warning", job="c", group="g"}'}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBJobsRepeated", severity="warning", job="c", group="g"}'}

  - name: ChronosDBJobsRepeated is quiet for one incident
    interval: 1m
    input_series:
      - {series: 'chronos_share_repeated_jobs{job="c", instance="1", group="g"}', values: 0x20}
      - {series: 'chronos_share_late_accepts_total{job="c", instance="1", group="g"}', values: 0 50x19}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBJobsDropped fires once
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="share_dropped_jobs"}', values: 0 1x20}
      - {series: 'chronos_condition{job="c", instance="2", condition="share_dropped_jobs"}', values: 0 1x20}
      - {series: 'chronos_condition{job="c", instance="3", condition="share_dropped_jobs"}', values: 0 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBJobsDropped", severity="warning", job="c"}'}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBJobsDropped", severity="warning", job="c"}'}

  - name: ChronosDBJobsDropped is quiet for drops that a user has asked for
    interval: 1m
    input_series:
      - {series: 'chronos_share_dropped_records_total{job="c", instance="1", group="g", reason="expired"}', values: 0+1x5}
      - {series: 'chronos_condition{job="c", instance="1", condition="share_dropped_jobs"}', values: 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBJobsDeadLettered fires once, and also for a new series
    interval: 1m
    input_series:
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5x30}
      - {series: 'chronos_share_dead_letters_total{job="c", instance="1", group="g"}', values: 0x14 1x15}
      - {series: 'chronos_share_dead_letters_total{job="c", instance="2", group="g"}', values: 0x14 1x15}
      - {series: 'chronos_share_dead_letters_total{job="c", instance="1", group="h"}', values: _x15 4x15}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBJobsDeadLettered", severity="warning", job="c", group="g"}'}
          - {value: 1, labels: '{alertname="ChronosDBJobsDeadLettered", severity="warning", job="c", group="h"}'}
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: ChronosDBJobsDeadLettered is quiet for a restart and a gap in the scrapes
    interval: 1m
    input_series:
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5 _x20 5x10}
      - {series: 'chronos_share_dead_letters_total{job="c", instance="1", group="g"}', values: 7 _x20 7x5 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 22m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: []}

  - name: ChronosDBRunsStalled fires once
    interval: 1m
    input_series:
      - {series: 'chronos_runs{job="c", instance="1", queue="q", state="stalled"}', values: 2x20}
      - {series: 'chronos_runs{job="c", instance="2", queue="q", state="stalled"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="1", condition="stalled_runs"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBRunsStalled", severity="warning", job="c", queue="q"}'}

  - name: ChronosDBRunsStalled is quiet for failed runs
    interval: 1m
    input_series:
      - {series: 'chronos_runs{job="c", instance="1", queue="q", state="stalled"}', values: 0x5}
      - {series: 'chronos_runs{job="c", instance="1", queue="q", state="failed"}', values: 3x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBQueueLagUnknown fires
    interval: 1m
    input_series:
      - {series: 'chronos_share_unknown_lag_partitions{job="c", instance="1", group="g"}', values: 2x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBQueueLagUnknown", severity="warning", job="c", group="g"}'}

  - name: ChronosDBQueueLagUnknown is quiet for an election
    interval: 1m
    input_series:
      - {series: 'chronos_share_unknown_lag_partitions{job="c", instance="1", group="g"}', values: 0 2 0x8}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: ChronosDBPartitionsUnwritable fires once, and counts each partition once
    interval: 1m
    input_series:
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="1", cause="no_leader"}', values: 4 0 4 0}
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="2", cause="no_leader"}', values: 4 0 4 0}
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="3", cause="no_leader"}', values: 4 0 4 0}
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="1", cause="too_few_in_sync"}', values: 0 4 0 4}
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="2", cause="too_few_in_sync"}', values: 0 4 0 4}
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="3", cause="too_few_in_sync"}', values: 0 4 0 4}
      - {series: 'chronos_condition{job="c", instance="1", condition="leaderless_partitions"}', values: 2x3}
      - {series: 'chronos_condition{job="c", instance="1", condition="unwritable_partitions"}', values: 2x3}
      - {series: 'chronos_condition{job="c", instance="1", condition="insync_replicas"}', values: 2x3}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBPartitionsUnwritable", severity="critical", job="c"}'}
    alert_rule_test:
      - alertname: ChronosDBPartitionsUnwritable
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: c}
            exp_annotations:
              summary: "Partitions of c cannot take writes: 4."
              remedy: Run "chronos cluster status", which prints the cause and what to do.

  - name: ChronosDBPartitionsUnwritable is quiet for a slow election
    interval: 1m
    input_series:
      - {series: 'chronos_cluster_unwritable_partitions{job="c", instance="1", cause="no_leader"}', values: 0 4 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: []}

  - name: ChronosDBMajorityInOneRack fires once and alone
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="racks"}', values: 1x70}
      - {series: 'chronos_condition{job="c", instance="2", condition="racks"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBMajorityInOneRack", severity="warning", job="c"}'}

  - name: ChronosDBMajorityInOneRack is quiet for a balance that follows a new rack
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="racks"}', values: 1x40 0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 40m, exp_samples: []}
      - {expr: *firing, eval_time: 70m, exp_samples: []}

  - name: ChronosDBBrokerUnreachable fires once for a broken link
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1x20}
      - {series: 'up{job="c", instance="2"}', values: 1x20}
      - {series: 'up{job="c", instance="3"}', values: 1x20}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5x20}
      - {series: 'chronos_partitions{job="c", instance="2"}', values: 5x20}
      - {series: 'chronos_partitions{job="c", instance="3"}', values: 5x20}
      - {series: 'chronos_cluster_brokers{job="c", instance="1", state="down"}', values: 1x20}
      - {series: 'chronos_cluster_brokers{job="c", instance="2", state="down"}', values: 1x20}
      - {series: 'chronos_condition{job="c", instance="1", condition="brokers"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBBrokerUnreachable", severity="warning", job="c"}'}

  - name: ChronosDBBrokerUnreachable is quiet for lost heartbeats
    interval: 1m
    input_series:
      - {series: 'up{job="c", instance="1"}', values: 1x10}
      - {series: 'chronos_partitions{job="c", instance="1"}', values: 5x10}
      - {series: 'chronos_cluster_brokers{job="c", instance="1", state="down"}', values: 0 1 1 0x8}
      - {series: 'chronos_cluster_brokers{job="c", instance="1", state="up"}', values: 3 2 2 3x8}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}

  - name: ChronosDBPartitionsUnderReplicated fires once, also if the leader changes
    interval: 1m
    input_series:
      - {series: 'chronos_under_replicated_partitions{job="c", instance="1"}', values: 4x9 0x10}
      - {series: 'chronos_under_replicated_partitions{job="c", instance="2"}', values: 0x9 4x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBPartitionsUnderReplicated", severity="warning", job="c"}'}

  - name: ChronosDBPartitionsUnderReplicated is quiet for a rolling restart
    interval: 1m
    input_series:
      - {series: 'chronos_under_replicated_partitions{job="c", instance="1"}', values: 0 4x10 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 11m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}

  - name: ChronosDBBackupTooOld fires once, until the next backup
    interval: 1m
    input_series:
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="1"}', values: 60x220 13200x20}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="2"}', values: 60x240}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="3"}', values: 0x240}
    promql_expr_test:
      - {expr: *firing, eval_time: 3h, exp_samples: []}
      - expr: *firing
        eval_time: 3h30m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBBackupTooOld", severity="warning", job="c"}'}
      - {expr: *firing, eval_time: 4h, exp_samples: []}

  - name: ChronosDBBackupTooOld is quiet for a broker that has missed a backup, and without backups
    interval: 1m
    input_series:
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="1"}', values: 60x240}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="2"}', values: 60x120 7200x120}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="never", instance="1"}', values: 0x240}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="once", instance="1", backups="none"}', values: 60x240}
    promql_expr_test:
      - {expr: *firing, eval_time: 4h, exp_samples: []}

  - name: ChronosDBStandbyBehind fires until the standby has a new backup
    interval: 1m
    input_series:
      - {series: 'chronos_standby_lag_seconds{job="s", instance="1"}', values: 0+60x220 60x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 3h, exp_samples: []}
      - expr: *firing
        eval_time: 3h30m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBStandbyBehind", severity="warning", job="s", instance="1"}'}
      - {expr: *firing, eval_time: 4h, exp_samples: []}

  - name: ChronosDBStandbyBehind is quiet if one hourly backup is missing
    interval: 1m
    input_series:
      - {series: 'chronos_standby_lag_seconds{job="s", instance="1"}', values: 60+60x120 60+60x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 2h, exp_samples: []}

  - name: ChronosDBStandbyFailing fires once for a misspelled location, and for lost storage
    interval: 1m
    input_series:
      - {series: 'chronos_standby_has_backup{job="s", instance="1"}', values: 0x20}
      - {series: 'chronos_standby_update_failing{job="s", instance="1"}', values: 1x20}
      - {series: 'chronos_standby_has_backup{job="s", instance="2"}', values: 1x20}
      - {series: 'chronos_standby_update_failing{job="s", instance="2"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBStandbyFailing", severity="warning", job="s", instance="1"}'}
          - {value: 1, labels: '{alertname="ChronosDBStandbyFailing", severity="warning", job="s", instance="2"}'}

  - name: ChronosDBStandbyFailing is quiet for a short first restore and a short outage
    interval: 1m
    input_series:
      - {series: 'chronos_standby_has_backup{job="s", instance="1"}', values: 0x5 1x35}
      - {series: 'chronos_standby_update_failing{job="s", instance="1"}', values: 0x10 1x10 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 40m, exp_samples: []}

  - name: ChronosDBBackupMissing fires once if backups are required
    interval: 1m
    input_series:
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="1", backups="required"}', values: 0x200}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="2", backups="required"}', values: 0x200}
    promql_expr_test:
      - {expr: *firing, eval_time: 2h, exp_samples: []}
      - expr: *firing
        eval_time: 190m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBBackupMissing", severity="warning", job="c"}'}

  - name: ChronosDBBackupMissing is quiet for a new broker, and without the label
    interval: 1m
    input_series:
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="1", backups="required"}', values: 0x60 3600x140}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="c", instance="2", backups="required"}', values: 0x200}
      - {series: 'chronos_backup_last_success_timestamp_seconds{job="never", instance="1"}', values: 0x200}
    promql_expr_test:
      - {expr: *firing, eval_time: 190m, exp_samples: []}

  - name: ChronosDBUploadsStalled fires once for all brokers, until the condition is failing
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="remote_uploads"}', values: 1x60 2x10}
      - {series: 'chronos_condition{job="c", instance="2", condition="remote_uploads"}', values: 1x71}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBUploadsStalled", severity="warning", job="c"}'}
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {value: 1, labels: '{alertname="ChronosDBConditionFailing", severity="critical", job="c", condition="remote_uploads"}'}

  - name: ChronosDBUploadsStalled is quiet for a short outage
    interval: 1m
    input_series:
      - {series: 'chronos_condition{job="c", instance="1", condition="remote_uploads"}', values: 0 1x3 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: []}
