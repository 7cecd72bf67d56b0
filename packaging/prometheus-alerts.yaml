# Prometheus alert rules for ChronosDB, for a single node and for a cluster.
#
# Scrape every broker, and give each cluster a job of its own. The rules aggregate by job, so that a
# problem that all brokers report raises one alert. The "for" times outlast an ordinary restart.
groups:
  - name: chronosdb-servers
    rules:
      # A server that is down exports nothing. Its job is known by its name or by its earlier samples.
      - record: instance:chronosdb_up
        expr: up{job=~"chronosdb.*"} or (up and on (job) last_over_time(chronos_partitions[1d]))

      # A target that has left service discovery, such as a deleted pod, has no "up" at all.
      - alert: ChronosDBDown
        expr: |
          max by (job) (instance:chronosdb_up) == 0
          or (0 * max by (job) (last_over_time(instance:chronosdb_up[1d])) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No server of {{ $labels.job }} responds to Prometheus.
          remedy: >-
            Start the servers, and read their logs. If they are running, check the network and the
            scraper's credentials. If you have removed or renamed the job, silence this alert for a day.

      - alert: ChronosDBBrokerDown
        expr: instance:chronosdb_up == 0 and on (job) instance:chronosdb_up == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The broker {{ $labels.instance }} does not respond to Prometheus.
          remedy: >-
            Start the broker, and read its log. Do not stop another broker until
            "chronos cluster wait" returns.

      # During its recovery, a server exports only the metrics of the Go runtime and the process.
      - alert: ChronosDBStartIsSlow
        expr: instance:chronosdb_up == 1 unless on (job, instance) chronos_partitions
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The server {{ $labels.instance }} has been starting for 15 minutes.
          remedy: Read the progress of the start at /health and in the log.

      # These two alerts cover every health condition that has no alert of its own. The first line
      # has the conditions of one server, and the second those that every broker reports.
      - alert: ChronosDBConditionFailing
        expr: |
          chronos_condition{condition!~"input_wait|partitions|brokers|metadata_quorum|addresses|disk_stall|offline_partitions|clock|restore|leaderless_partitions|unwritable_partitions|insync_replicas|share_dead_letters|share_unfinished_jobs|remote_uploads|remote_reads"} >= 2
          or max by (job, condition) (chronos_condition{condition=~"partitions|brokers|metadata_quorum|addresses|remote_uploads|remote_reads"}) >= 2
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The health condition {{ $labels.condition }} is failing on
            {{ or $labels.instance $labels.job }}.
          remedy: Run "chronos doctor", which prints the cause and what to do.

      - alert: ChronosDBConditionWarning
        expr: |
          chronos_condition{condition!~"input_wait|partitions|addresses|security_settings|share_retention|share_progress|share_key_order|share_old_jobs|corruption|tls_certificate|peer_certificate|brokers|broker_disks|slow_disks|broker_links|racks|share_dropped_jobs|share_workers|share_repeated_jobs|stalled_runs|remote_uploads|remote_cleanup|disk_cleanup"} == 1
          or max by (job, condition) (chronos_condition{condition=~"partitions|addresses|security_settings|share_retention|share_progress|share_key_order|share_old_jobs|remote_cleanup|disk_cleanup|slow_disks|broker_links"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The health condition {{ $labels.condition }} is a warning on
            {{ or $labels.instance $labels.job }}.
          remedy: Run "chronos doctor", which prints the cause and what to do.

      - alert: ChronosDBCertificateExpiring
        expr: chronos_condition{condition=~"tls_certificate|peer_certificate"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            A certificate of {{ $labels.instance }} expires within 14 days, or its certificate files
            or revocation lists need attention ({{ $labels.condition }}).
          remedy: >-
            Replace the files that "chronos doctor" names. The server reloads them without a restart.

      # The conditions watch only the CAs that are known to be in use, which a restart forgets.
      - alert: ChronosDBCAExpiring
        expr: |
          min by (job, flag, subject) (chronos_ca_expiry_timestamp_seconds) - time() < 14 * 86400
          unless on (job) chronos_condition{condition=~"tls_certificate|peer_certificate"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The CA {{ $labels.subject }} in {{ $labels.flag }} expires within 14 days, or has expired.
          remedy: Replace the certificates that it has issued, and then remove it from the file.

  - name: chronosdb-storage
    rules:
      - alert: ChronosDBPartitionsOffline
        expr: chronos_offline_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions are offline on {{ $labels.instance }}: {{ $value }}."
          remedy: Run "chronos doctor", which names the partitions and says how to repair them.

      # After an hour the condition is failing, and ChronosDBConditionFailing takes over.
      - alert: ChronosDBUploadsStalled
        expr: max by (job) (chronos_condition{condition="remote_uploads"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Tiered topics of {{ $labels.job }} cannot upload, so their records fill the disks.
          remedy: Run "chronos doctor", which prints the cause. Uploads resume without a restart.

      - alert: ChronosDBDiskHangs
        expr: chronos_disk_stall_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} has hung for {{ $value | humanizeDuration }}.
          remedy: Check the volume of the data directory, and the kernel's log.

      - alert: ChronosDBDiskErrors
        expr: |
          increase(chronos_disk_read_errors_total[1h]) > 0
          or increase(chronos_repairs_total[1h]) > 0
          or chronos_scrub_corrupt_segments > 0
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} has returned errors or corrupt data.
          remedy: Run "chronos doctor" to see whether data is still corrupt. Plan to replace the disk.

      # A broker that was down during a backup has an older time, so the newest counts. The time is 0
      # before the first backup. Give the targets the label backups="none" to turn this alert off.
      - alert: ChronosDBBackupTooOld
        expr: |
          time() - max by (job) (chronos_backup_last_success_timestamp_seconds{backups!="none"} > 0)
          > 3 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last good backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old.
          remedy: >-
            Read the log of chronosdb-backup.service or of the CronJob, fix the cause, and run
            "chronos backup create".

      # A server cannot know that it should have backups, so the targets' label says so.
      - alert: ChronosDBBackupMissing
        expr: max by (job) (chronos_backup_last_success_timestamp_seconds{backups="required"}) == 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: No backup of {{ $labels.job }} has ever succeeded.
          remedy: >-
            Check that chronosdb-backup.timer or the CronJob is enabled, and read its log. A restored
            cluster needs a new location for its backups.

      # The lag is the age of the standby's backup, so it also grows if the primary takes none.
      - alert: ChronosDBStandbyBehind
        expr: chronos_standby_lag_seconds > 3 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            A takeover by the standby {{ $labels.instance }} would lose the last
            {{ $value | humanizeDuration }}.
          remedy: >-
            Run "chronos doctor --http" with the standby's address. Check with "chronos backup list"
            that the primary takes complete backups.

      - alert: ChronosDBStandbyFailing
        expr: chronos_standby_has_backup == 0 or chronos_standby_update_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The standby {{ $labels.instance }} has no backup, or cannot fetch new ones.
          remedy: >-
            Run "chronos doctor --http" with the standby's address, which prints the cause. Check the
            spelling of the location.

  - name: chronosdb-schedules
    rules:
      - alert: ChronosDBClockJumped
        expr: chronos_clock_jump_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The clock of {{ $labels.instance }} has jumped ahead by {{ $value | humanizeDuration }},
            and the server delivers no scheduled records.
          remedy: Correct the clock. If the new time is right, run "chronos clock accept".

      - alert: ChronosDBRestoreUnfinished
        expr: max by (job) (chronos_condition{condition="restore"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.job }} was restored from a backup. It delivers no scheduled records, and
            retention deletes nothing.
          remedy: Check the restored data, and then run "chronos restore finish".

      # The metric leaves out paused partitions.
      - alert: ChronosDBDeliveriesOverdue
        expr: |
          chronos_overdue_seconds > 10
          unless chronos_clock_jump_seconds > 0
          unless on (job, instance) chronos_condition{condition="restore"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            A scheduled record on {{ $labels.instance }} is overdue by {{ $value | humanizeDuration }}.
          remedy: >-
            Run "chronos doctor". If it finds no problem, more records are due than the server can
            deliver; check its CPU and the latency of its disk.

      - alert: ChronosDBWaitsForRelay
        expr: max by (job, topic) (chronos_input_wait_seconds) > 10
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The deliveries of topic {{ $labels.topic }} have waited for a relay for {{ $value | humanizeDuration }}.
          remedy: >-
            Run "chronos doctor", which names the route, the cause, and the command that ends the wait.

      # The late records after a restart or a resume leave the window before the alert fires.
      # Prometheus 3 stores the bucket's bound as "1.0".
      - alert: ChronosDBDeliveriesLate
        expr: |
          1 - sum by (job) (rate(chronos_lateness_seconds_bucket{le=~"1|1.0"}[5m]))
            / sum by (job) (rate(chronos_lateness_seconds_count[5m])) > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the scheduled records of {{ $labels.job }} are
            delivered more than a second late.
          remedy: >-
            Check the servers' CPU and the latency of their disks. If many records have the same due
            time, spread them out.

  - name: chronosdb-groups
    rules:
      # Choose a threshold that suits your traffic. While a group moves to another coordinator, two
      # brokers may report it. The "and" leaves out the samples of a kafka_exporter.
      - alert: ChronosDBConsumerLag
        expr: |
          sum by (job, consumergroup) (max by (job, consumergroup, topic) (kafka_consumergroup_lag_sum)) > 100000
          and on (job) chronos_partitions
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The group {{ $labels.consumergroup }} of {{ $labels.job }} is {{ $value | humanize }}
            records behind.
          remedy: >-
            Start or add consumers. "chronos group describe" and "chronos queue describe" show the
            lag of each partition.

      # The metric is 0 for a queue that is empty, paused or has --no-worker-warning, so its workers
      # may scale to zero. Raise the threshold if the first worker needs longer to start.
      - alert: ChronosDBQueueWithoutWorkers
        expr: max by (job, group) (chronos_share_without_workers_seconds) > 600
        labels: {severity: critical}
        annotations:
          summary: >-
            The share group {{ $labels.group }} of {{ $labels.job }} has had ready jobs and no workers
            for {{ $value | humanizeDuration }}.
          remedy: >-
            Start the workers, or check their autoscaler, logs and permissions. If the jobs should
            wait, run "chronos queue pause", or "chronos queue config" with --no-worker-warning.

      # The metric ignores a single incident, and lasts for an hour after the latest.
      - alert: ChronosDBJobsRepeated
        expr: sum by (job, group) (chronos_share_repeated_jobs) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            Jobs of the share group {{ $labels.group }} of {{ $labels.job }} keep running twice,
            because they outlast their locks.
          remedy: >-
            Take fewer jobs at a time, or raise the queue's timeout. "chronos doctor" has the
            settings.

      # A busy group often has a few dead records. The condition says that they make no progress.
      - alert: ChronosDBDeadLettersStuck
        expr: |
          sum by (job, group) (chronos_share_dead_records) > 0
          and on (job) chronos_condition{condition="share_dead_letters"} >= 2
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The dead letters of the share group {{ $labels.group }} of {{ $labels.job }} cannot be
            written.
          remedy: >-
            Make sure that the dead-letter topic exists, has errors.deadletterqueue.group.enable=true
            and accepts writes. "chronos doctor" names the topic.

      - alert: ChronosDBQueueFull
        expr: sum by (job, group) (chronos_share_full_partitions) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            The share group {{ $labels.group }} of {{ $labels.job }} has so many unfinished jobs that
            it gets no new jobs.
          remedy: >-
            Find out with "chronos queue jobs" why the jobs fail, or lower the group's retry backoff
            or delivery limit.

      # The condition lasts an hour. Unlike chronos_share_dropped_records_total, it covers every
      # unintended drop, and no other.
      - alert: ChronosDBJobsDropped
        expr: max by (job) (chronos_condition{condition="share_dropped_jobs"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A share group of {{ $labels.job }} has dropped jobs without a dead letter.
          remedy: >-
            "chronos doctor" names the group, the jobs and the reason. "chronos queue create" turns
            a share group into a queue, which keeps its waiting and its rejected jobs.

      # The part after "or" finds a counter that was above 0 in its first sample, which increase()
      # ignores.
      - alert: ChronosDBJobsDeadLettered
        expr: |
          sum by (job, group) (
            increase(chronos_share_dead_letters_total[10m]) > 0
            or (
              chronos_share_dead_letters_total > 0
              unless chronos_share_dead_letters_total offset 10m
              and on (job, instance) chronos_partitions offset 10m
            )
          )
        labels: {severity: warning}
        annotations:
          summary: >-
            Jobs of the share group {{ $labels.group }} of {{ $labels.job }} have failed, and are in
            its dead-letter topic.
          remedy: >-
            Read the failures with "chronos queue jobs", fix their cause, and run
            "chronos queue redrive".

      - alert: ChronosDBRunsStalled
        expr: sum by (job, queue) (chronos_runs{state="stalled"}) > 0
        labels: {severity: warning}
        annotations:
          summary: Runs of the workflow queue {{ $labels.queue }} of {{ $labels.job }} have stalled.
          remedy: >-
            Find the causes with "chronos run list {{ $labels.queue }} --state stalled", fix them,
            and run "chronos run retry {{ $labels.queue }} --stalled".

      - alert: ChronosDBQueueLagUnknown
        expr: max by (job, group) (chronos_share_unknown_lag_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The lag of the share group {{ $labels.group }} of {{ $labels.job }} is only a lower
            bound, because a partition's leader does not respond.
          remedy: >-
            Do not scale the workers down by this lag. "chronos cluster status" shows the leaders.

  # A single node has no samples of these metrics.
  - name: chronosdb-cluster
    rules:
      # Each broker counts the whole cluster, including the partitions without a leader and those
      # below min.insync.replicas. The causes are summed, because one outage can go through several.
      - alert: ChronosDBPartitionsUnwritable
        expr: max by (job) (sum by (job, instance) (chronos_cluster_unwritable_partitions)) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions of {{ $labels.job }} cannot take writes: {{ $value }}."
          remedy: Run "chronos cluster status", which prints the cause and what to do.

      # The delay leaves time for the balance that follows a new rack.
      - alert: ChronosDBMajorityInOneRack
        expr: max by (job) (chronos_condition{condition="racks"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Partitions or the metadata of {{ $labels.job }} stop if one rack fails.
          remedy: Run "chronos doctor", which names the rack. "chronos cluster balance" usually helps.

      # ChronosDBBrokerDown covers the brokers that Prometheus cannot reach either.
      - alert: ChronosDBBrokerUnreachable
        expr: |
          max by (job) (chronos_cluster_brokers{state="down"})
          > sum by (job) (1 - instance:chronosdb_up)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A broker of {{ $labels.job }} gets no heartbeats from another broker.
          remedy: >-
            Start the broker that "chronos cluster status" shows as down. If it is running, check the
            network between the peer addresses, and the brokers' certificates.

      # Each broker counts the partitions that it leads.
      - alert: ChronosDBPartitionsUnderReplicated
        expr: sum by (job) (chronos_under_replicated_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Partitions of {{ $labels.job }} have a replica that is not in sync: {{ $value }}."
          remedy: >-
            Check the broker of the replica that "chronos cluster status" names. Do not stop another
            broker until "chronos cluster wait" returns.
