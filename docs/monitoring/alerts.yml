# Alert rules for Covey. After a change, run `promtool test rules alerts_test.yml`.
groups:
  - name: covey
    rules:
      - alert: CoveyNodeDown
        expr: up{job=~"covey.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: Run `covey node list`. If the node is up, check the token and the CA of the scrape job.

      - alert: CoveyNoLeader
        expr: max by (job, group) (covey_group_leads) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.group }} group has no leader, so its writes fail."
          description: Run `covey status`, and start a majority of the voters.

      - alert: CoveyFrequentElections
        expr: sum by (job, group) (increase(covey_group_leaderships_total[15m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.group }} group keeps changing its leader."
          description: Run `covey doctor`, and look for a slow disk or a lossy network.

      - alert: CoveyDiskSlow
        expr: covey_group_disk_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} delays the {{ $labels.group }} group."
          description: Check the disk and what else uses it, or move the node to a faster one.

      - alert: CoveyStateMismatch
        expr: covey_group_state_mismatch == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.group }} state of {{ $labels.instance }} differs from a voter's."
          description: Run `covey status`, and see the guide to damaged disks.

      - alert: CoveyDataLost
        expr: max by (job, state) (covey_blob_referenced{state=~"lost|unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some code, objects or payloads are {{ $labels.state }}."
          description: Start the nodes that are down, and run `covey cluster lost list`.

      - alert: CoveyDataUnderReplicated
        expr: max by (job) (covey_blob_referenced{state="under_replicated"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Some code, objects or payloads have lacked copies for 30 minutes.
          description: Run `covey status`, which shows the repair's progress or why it is stuck.

      - alert: CoveyDiskLow
        expr: min by (job, instance) (covey_group_disk_free_bytes) < 2 * 1024^3
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less than 2 GiB of free disk space."
          description: Free some space before writes fail. `covey app show` says what an app stores.

      - alert: CoveyEventStoreAlmostFull
        expr: covey_group_state_bytes / (covey_group_state_limit_bytes > 0) >= 0.8
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The event store has reached four fifths of its limit.
          description: Delete data or enlarge the voters' disks, before writes fail. `covey status` names the disk that sets the limit.

      - alert: CoveyOutOfMemory
        expr: covey_executor_memory_queue_depth > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Functions wait for memory on {{ $labels.instance }}."
          description: Add a node, or lower the memory limits of functions.

      - alert: CoveyFunctionFailing
        expr: >-
          sum by (job, function) (rate(covey_invoke_errors_total[5m]))
          / sum by (job, function) (rate(covey_invoke_calls_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 5% of the calls of {{ $labels.function }} fail."
          description: Read `covey logs`. If a deploy caused it, run `covey rollback`.

      - alert: CoveyFunctionOutOfMemory
        expr: sum by (job, function) (increase(covey_executor_oom_kills_total[30m])) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.function }} keeps running out of memory."
          description: If covey_executor_instance_memory_bytes grows until each kill, it leaks. Otherwise raise its memory.

      - alert: CoveyDeadLetters
        expr: max by (job, queue) (covey_events_messages{state="dead"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} has dead letters."
          description: Run `covey dlq list`, fix the cause, and redrive them.

      - alert: CoveyBacklogOld
        expr: >-
          max by (job, queue) (covey_events_oldest_seconds) > 900
          and max by (job, queue) (covey_events_messages{state="ready"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} has a backlog that is older than 15 minutes."
          description: Run `covey queue backlog`, and check that the trigger is enabled and keeps up.

      - alert: CoveyConnectionFailing
        expr: avg by (job, app, connection) (avg_over_time(covey_connection_up[5m])) < 0.5
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Events do not flow through connection {{ $labels.app }}/{{ $labels.connection }}."
          description: Run `covey status`, which names the node, the cause and the remedy.

      - alert: CoveyConnectionIncident
        expr: max by (job, app, connection) (covey_connection_incidents) > 0
        labels: {severity: critical}
        annotations:
          summary: "Connection {{ $labels.app }}/{{ $labels.connection }} has missed or repeated events."
          description: Run `covey status` to see which, and then `covey connection clear`.

      - alert: CoveyCertificateExpiring
        expr: min by (job, domain) (covey_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.domain }} expires within a week."
          description: Run `covey domain list`, and fix the ACME order or upload a new certificate.

      - alert: CoveyBackupFailing
        expr: max by (job) (covey_backup_failing) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The scheduled backup fails or skips data.
          description: Run `covey backup schedule show`, which gives the cause and the remedy.

      # Without a schedule, this expects a `covey backup` at least every two days.
      - alert: CoveyBackupOld
        expr: >-
          max by (job) (covey_backup_overdue) == 1
          or (min by (job) (covey_backup_age_seconds) > 2 * 86400 and max by (job) (covey_backup_scheduled) == 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The last good backup is too old.
          description: Run `covey backup schedule show`, and `covey backup create FILE --recipient KEY` to back up now.

      - alert: CoveyTokenExpiring
        expr: min by (job, token) (covey_token_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The token or access key {{ $labels.token }} is in use and expires within two weeks."
          description: Replace it with `covey token create`, then run `covey token delete`.
