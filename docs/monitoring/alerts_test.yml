# Each test has series that must fire the alert, and similar ones that must not.
rule_files: [alerts.yml]

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="covey",instance="a"}', values: 1 0x30}
      - {series: 'up{job="covey",instance="b"}', values: 1 0 1x30}
      - {series: 'up{job="other",instance="c"}', values: 0x30}
    alert_rule_test:
      - alertname: CoveyNodeDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, instance: a}
            exp_annotations:
              summary: Prometheus cannot scrape a.
              description: Run `covey node list`. If the node is up, check the token and the CA of the scrape job.

  - interval: 1m
    input_series:
      - {series: 'covey_group_leads{job="covey",instance="a",group="events"}', values: 1 0x30}
      - {series: 'covey_group_leads{job="covey",instance="a",group="control"}', values: 1 0x30}
      - {series: 'covey_group_leads{job="covey",instance="b",group="control"}', values: 0 1x30}
    alert_rule_test:
      - alertname: CoveyNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: covey, group: events}
            exp_annotations:
              summary: The events group has no leader, so its writes fail.
              description: Run `covey status`, and start a majority of the voters.

  - interval: 1m
    input_series:
      - {series: 'covey_group_leaderships_total{job="covey",instance="a",group="events"}', values: 0+1x30}
      - {series: 'covey_group_leaderships_total{job="covey",instance="a",group="control"}', values: 0x10 1x20}
    alert_rule_test:
      - alertname: CoveyFrequentElections
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, group: events}
            exp_annotations:
              summary: The events group keeps changing its leader.
              description: Run `covey doctor`, and look for a slow disk or a lossy network.

  - interval: 1m
    input_series:
      - {series: 'covey_group_disk_slow{instance="a",group="events"}', values: 0 1x30}
      - {series: 'covey_group_disk_slow{instance="b",group="events"}', values: 0x18 1 1 0x10}
    alert_rule_test:
      - alertname: CoveyDiskSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, group: events}
            exp_annotations:
              summary: The disk of a delays the events group.
              description: Check the disk and what else uses it, or move the node to a faster one.

  - interval: 1m
    input_series:
      - {series: 'covey_group_state_mismatch{instance="a",group="control"}', values: 0 1x30}
      - {series: 'covey_group_state_mismatch{instance="b",group="control"}', values: 0x30}
    alert_rule_test:
      - alertname: CoveyStateMismatch
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, group: control}
            exp_annotations:
              summary: The control state of a differs from a voter's.
              description: Run `covey status`, and see the guide to damaged disks.

  - interval: 1m
    input_series:
      - {series: 'covey_group_disk_free_bytes{job="covey",instance="a",group="control"}', values: 1000000000x30}
      - {series: 'covey_group_disk_free_bytes{job="covey",instance="b",group="control"}', values: 3000000000x30}
    alert_rule_test:
      - alertname: CoveyDiskLow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: covey, instance: a}
            exp_annotations:
              summary: a has less than 2 GiB of free disk space.
              description: Free some space before writes fail. `covey app show` says what an app stores.

  - interval: 1m
    input_series:
      - {series: 'covey_executor_memory_queue_depth{instance="a"}', values: 2x30}
      - {series: 'covey_executor_memory_queue_depth{instance="b"}', values: 0x15 2x15}
    alert_rule_test:
      - alertname: CoveyOutOfMemory
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Functions wait for memory on a.
              description: Add a node, or lower the memory limits of functions.

  - interval: 1m
    input_series:
      - {series: 'covey_invoke_calls_total{job="covey",function="shop/pay"}', values: 0+100x30}
      - {series: 'covey_invoke_errors_total{job="covey",function="shop/pay"}', values: 0+10x30}
      - {series: 'covey_invoke_calls_total{job="covey",function="shop/list"}', values: 0+100x30}
      - {series: 'covey_invoke_errors_total{job="covey",function="shop/list"}', values: 0+1x30}
    alert_rule_test:
      - alertname: CoveyFunctionFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, function: shop/pay}
            exp_annotations:
              summary: More than 5% of the calls of shop/pay fail.
              description: Read `covey logs`. If a deploy caused it, run `covey rollback`.

  - interval: 1m
    input_series:
      - {series: 'covey_executor_oom_kills_total{job="covey",function="shop/pay"}', values: 0x5 1x5 2x5 3x5 4x60}
      - {series: 'covey_executor_oom_kills_total{job="covey",function="shop/list"}', values: 0x5 1x80}
    alert_rule_test:
      - alertname: CoveyFunctionOutOfMemory
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, function: shop/pay}
            exp_annotations:
              summary: shop/pay keeps running out of memory.
              description: If covey_executor_instance_memory_bytes grows until each kill, it leaks. Otherwise raise its memory.
      - {alertname: CoveyFunctionOutOfMemory, eval_time: 50m, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'covey_events_messages{job="covey",queue="a",state="dead"}', values: 0 3x30}
      - {series: 'covey_events_messages{job="covey",queue="b",state="dead"}', values: 0x30}
      - {series: 'covey_events_messages{job="covey",queue="b",state="ready"}', values: 9x30}
    alert_rule_test:
      - alertname: CoveyDeadLetters
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, queue: a}
            exp_annotations:
              summary: a has dead letters.
              description: Run `covey dlq list`, fix the cause, and redrive them.

  - interval: 1m
    input_series:
      - {series: 'covey_blob_referenced{job="covey",state="healthy"}', values: 90x40}
      - {series: 'covey_blob_referenced{job="covey",state="under_replicated"}', values: 8x40}
      - {series: 'covey_blob_referenced{job="covey",state="unavailable"}', values: 0x40}
      - {series: 'covey_blob_referenced{job="covey",state="lost"}', values: 2x40}
    alert_rule_test:
      - alertname: CoveyDataLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: covey, state: lost}
            exp_annotations:
              summary: Some code, objects or payloads are lost.
              description: Start the nodes that are down, and run `covey cluster lost list`.
      - alertname: CoveyDataUnderReplicated
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey}
            exp_annotations:
              summary: Some code, objects or payloads have lacked copies for 30 minutes.
              description: Run `covey status`, which shows the repair's progress or why it is stuck.

  - interval: 1m
    input_series:
      - {series: 'covey_events_oldest_seconds{job="covey",queue="a"}', values: 600+60x30}
      - {series: 'covey_events_messages{job="covey",queue="a",state="ready"}', values: 5x30}
      - {series: 'covey_events_oldest_seconds{job="covey",queue="delayed"}', values: 600+60x30}
      - {series: 'covey_events_messages{job="covey",queue="delayed",state="ready"}', values: 0x30}
    alert_rule_test:
      - alertname: CoveyBacklogOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, queue: a}
            exp_annotations:
              summary: a has a backlog that is older than 15 minutes.
              description: Run `covey queue backlog`, and check that the trigger is enabled and keeps up.

  - interval: 1m
    input_series:
      - {series: 'covey_certificate_expiry_timestamp_seconds{job="covey",domain="a.example"}', values: 86400x30}
      - {series: 'covey_certificate_expiry_timestamp_seconds{job="covey",domain="b.example"}', values: 2592000x30}
    alert_rule_test:
      - alertname: CoveyCertificateExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, domain: a.example}
            exp_annotations:
              summary: The certificate of a.example expires within a week.
              description: Run `covey domain list`, and fix the ACME order or upload a new certificate.

  - interval: 1m
    input_series:
      - {series: 'covey_backup_failing{job="failing"}', values: 1x30}
      - {series: 'covey_backup_failing{job="retried"}', values: 0x15 1x15}
      - {series: 'covey_backup_overdue{job="overdue"}', values: 1x30}
      - {series: 'covey_backup_overdue{job="weekly"}', values: 0x30}
      - {series: 'covey_backup_scheduled{job="weekly"}', values: 1x30}
      - {series: 'covey_backup_age_seconds{job="weekly"}', values: 500000x30}
      - {series: 'covey_backup_scheduled{job="forgotten"}', values: 0x30}
      - {series: 'covey_backup_age_seconds{job="forgotten"}', values: 500000x30}
      - {series: 'covey_backup_scheduled{job="manual"}', values: 0x30}
      - {series: 'covey_backup_age_seconds{job="manual"}', values: 90000x30}
    alert_rule_test:
      - alertname: CoveyBackupFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: failing}
            exp_annotations:
              summary: The scheduled backup fails or skips data.
              description: Run `covey backup schedule show`, which gives the cause and the remedy.
      - alertname: CoveyBackupOld
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: overdue}
            exp_annotations: &old
              summary: The last good backup is too old.
              description: Run `covey backup schedule show`, and `covey backup create FILE --recipient KEY` to back up now.
          - exp_labels: {severity: critical, job: forgotten}
            exp_annotations: *old

  - interval: 1m
    input_series:
      - {series: 'covey_token_expiry_timestamp_seconds{job="covey",token="a"}', values: 1000000x30}
      - {series: 'covey_token_expiry_timestamp_seconds{job="covey",token="temporary"}', values: _x15 1800x15}
    alert_rule_test:
      - alertname: CoveyTokenExpiring
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: covey, token: a}
            exp_annotations:
              summary: The token or access key a is in use and expires within two weeks.
              description: Replace it with `covey token create`, then run `covey token delete`.

  - interval: 1m
    input_series:
      - {series: 'covey_connection_up{job="covey",app="shop",connection="db"}', values: 0x10 1 0x19}
      - {series: 'covey_connection_up{job="covey",app="shop",connection="restarted"}', values: 1x10 0 1x19}
      - {series: 'covey_connection_incidents{job="covey",app="shop",connection="db"}', values: 2x30}
      - {series: 'covey_connection_incidents{job="covey",app="shop",connection="cleared"}', values: 1x5 0x25}
    alert_rule_test:
      - alertname: CoveyConnectionFailing
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: critical, job: covey, app: shop, connection: db}
            exp_annotations:
              summary: Events do not flow through connection shop/db.
              description: Run `covey status`, which names the node, the cause and the remedy.
      - alertname: CoveyConnectionIncident
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: critical, job: covey, app: shop, connection: db}
            exp_annotations:
              summary: Connection shop/db has missed or repeated events.
              description: Run `covey status` to see which, and then `covey connection clear`.

  - interval: 1m
    input_series:
      - {series: 'covey_group_state_bytes{job="covey",instance="a",group="events"}', values: 900x30}
      - {series: 'covey_group_state_limit_bytes{job="covey",instance="a",group="events"}', values: 1000x30}
      - {series: 'covey_group_state_bytes{job="covey",instance="b",group="events"}', values: 900x30}
      - {series: 'covey_group_state_limit_bytes{job="covey",instance="b",group="events"}', values: 0x30}
    alert_rule_test:
      - alertname: CoveyEventStoreAlmostFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: covey, instance: a, group: events}
            exp_annotations:
              summary: The event store has reached four fifths of its limit.
              description: Delete data or enlarge the voters' disks, before writes fail. `covey status` names the disk that sets the limit.
