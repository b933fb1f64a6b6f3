# Prometheus alerts for HStream nodes and their NATS peers. Adjust the thresholds to the delays that your applications
# tolerate.
groups:
  - name: hstream
    rules:
      - alert: HStreamNodeDown
        # Matches the Prometheus job name. The job names of NATS peers end with -nats.
        expr: up{job=~".*hstream.*", job!~".*-nats"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} is down"
          description: "Other nodes take over its resources. Check its log and `hstream node status`."

      - alert: HStreamNoLease
        expr: hstream_lease_valid == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} has no lease"
          description: "The node does not serve its resources, usually because it cannot reach the store. If all nodes are affected, check NATS."

      - alert: HStreamLogStopped
        expr: hstream_log_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The log of node {{ $labels.instance }} rejects appends"
          description: "A disk write failed and the node must be restarted, or the connection to NATS is lost. Check the node's log for the cause."

      - alert: HStreamFull
        # Free space excludes the reserve, and is +Inf without a limit.
        expr: hstream_log_free_bytes < 16 * 1024 * 1024
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The log of node {{ $labels.instance }} is full: appends are refused"
          description: "Trim or delete the largest streams (hstream_stream_bytes), shorten the retention, or enlarge the disk or the NATS account limit."

      - alert: HStreamStreamsUnreachable
        # Every node reports the cluster-wide count.
        expr: max by (job) (hstream_streams_unreachable) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Records of {{ $value }} streams are unreachable"
          description: "The NATS servers that store them do not respond. `hstream node status` lists the streams and the remedy."

      - alert: HStreamCopiesMissing
        expr: max by (job) (hstream_streams_lacking_copies) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} streams are under-replicated"
          description: "A NATS server is down or lagging. `hstream node status` names it. Restart or replace it."

      - alert: HStreamAppendsFail
        expr: sum by (instance, stream) (rate(hstream_exporter_stream_append_failed[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Appends to stream {{ $labels.stream }} are failing on node {{ $labels.instance }}"
          description: "Check the producers' errors and the node's log for the cause."

      - alert: HStreamDiskNearlyFull
        expr: hstream_disk_free_bytes / hstream_disk_size_bytes < 0.1 and hstream_log_segments > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of node {{ $labels.instance }} is free"
          description: "Appends are refused when it is full. Trim or delete the largest streams (hstream_stream_bytes), shorten the retention, or enlarge the disk."

      - alert: HStreamMemoryPressure
        expr: hstream_memory_pressure == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} is short of memory: large statements and growing queries may fail"
          description: "Raise its memory limit, or pause or drop the largest queries (hstream_query_held_bytes)."

      - alert: HStreamNoRoomSoon
        expr: predict_linear(hstream_log_free_bytes[6h], 24 * 3600) < 0 and hstream_log_free_bytes < +Inf
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The log of node {{ $labels.instance }} will be full within a day at the current rate"
          description: "Trim or delete the largest streams (hstream_stream_bytes), shorten the retention, or enlarge the disk or the NATS account limit."

      - alert: HStreamStreamOverSizeLimit
        # A stream normally exceeds its limit by a batch per shard and by a few seconds of appends. The next alert covers holds.
        expr: |
          max by (job, stream) (hstream_stream_bytes) > max by (job, stream) (hstream_stream_retention_bytes) * 1.25 + 64 * 1024 * 1024
            unless on (job, stream) hstream_stream_held_bytes > hstream_stream_retention_bytes
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Stream {{ $labels.stream }} holds {{ $value | humanize1024 }}B, well above its size limit"
          description: "Trims fail, or the size of its oldest records is only an estimate. Check the nodes' logs, or trim the stream."

      - alert: HStreamHeldRecordsOverSizeLimit
        expr: max by (job, stream) (hstream_stream_held_bytes - hstream_stream_retention_bytes) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Held records exceed the size limit of stream {{ $labels.stream }} by {{ $value | humanize1024 }}B"
          description: "`hstream stream describe {{ $labels.stream }}` names the holders. Resume or speed them up, or end their holds, before the disk is full."

      - alert: HStreamIdempotencyMemoryLow
        expr: hstream_idempotency_bytes > 0.8 * hstream_idempotency_limit_bytes
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The idempotency keys of stream {{ $labels.stream }} are near their memory limit on {{ $labels.instance }}"
          description: "At the limit, the node refuses new keys. Shorten the stream's idempotency window, or raise the memory limit."

      - alert: HStreamSubscriptionLagGrows
        # Also fires if a backlog has no consumers and no new records arrive.
        expr: hstream_subscription_lag_seconds > 600 and deriv(hstream_subscription_lag_seconds[15m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Subscription {{ $labels.subscription }} is lagging: its oldest unacknowledged record is {{ $value | humanizeDuration }} old"
          description: "Its consumers are disconnected, too slow or not acknowledging. `hstream subscription status` gives the reason."

      - alert: HStreamSubscriptionStuck
        expr: hstream_subscription_memory_full == 1 or min_over_time(hstream_subscription_rejected_records[5m]) > 0 unless increase(hstream_subscription_dead_letters_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Subscription {{ $labels.subscription }} has reached its memory limit, or cannot write its dead letters"
          description: "`hstream subscription status` gives the reason and the blocking record."

      - alert: HStreamKeyStalled
        expr: hstream_subscription_stalled_key_seconds >= 300
        labels: { severity: critical }
        annotations:
          summary: "Record {{ $labels.record }} of subscription {{ $labels.subscription }} has held back its key for {{ $value | humanizeDuration }}"
          description: "`hstream subscription status {{ $labels.subscription }}` shows its error. Correct the cause, or skip the record with `hstream queue cancel {{ $labels.subscription }} {{ $labels.record }}`."

      - alert: HStreamUnreadRecordsExpireSoon
        # In the last quarter of the retention time. On NATS, records also expire after that time was removed; then in their last 6 hours.
        expr: |
          min by (kind, reader, stream) (
            hstream_reader_unread_expiry_seconds < ignoring (kind, reader) group_left hstream_stream_retention_seconds / 4
              or hstream_reader_unread_expiry_seconds < 6 * 3600
                unless ignoring (kind, reader) hstream_stream_retention_seconds
          )
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Records of stream {{ $labels.stream }} that {{ $labels.kind }} {{ $labels.reader }} has not read expire in {{ $value | humanizeDuration }}"
          description: "Resume or speed up the reader, or let it hold its records. On NATS, a hold or a longer retention protects only later records."

      - alert: HStreamRecordsRemovedUnread
        # The second part of each sum covers records that were removed before the first scrape of the series.
        expr: |
          sum by (subscription, stream) (
            increase(hstream_subscription_removed_unread_records_total[30m]) > 0
              or hstream_subscription_removed_unread_records_total > 0
                unless hstream_subscription_removed_unread_records_total offset 30m
          ) or sum by (query) (
            increase(hstream_query_removed_unread_records_total[30m]) > 0
              or hstream_query_removed_unread_records_total > 0
                unless hstream_query_removed_unread_records_total offset 30m
          ) or sum by (connector) (
            increase(hstream_connector_removed_unread_records_total[30m]) > 0
              or hstream_connector_removed_unread_records_total > 0
                unless hstream_connector_removed_unread_records_total offset 30m
          )
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ if $labels.query }}Records were removed before query {{ $labels.query }} read them
            {{- else if $labels.connector }}Records were removed before sink {{ $labels.connector }} read them
            {{- else }}Records of stream {{ $labels.stream }} were removed before subscription {{ $labels.subscription }} delivered them{{ end }}
          description: "`hstream doctor` has their number. Let the reader hold its records, raise the retention of the stream, or delete the reader if it is unused."

      - alert: HStreamConnectorFailed
        # A failed connector runs briefly at each retry. Retries are at most 5 minutes apart.
        expr: max by (connector, state) (max_over_time(hstream_connector_state{state=~"failed|stranded"}[10m])) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Connector {{ $labels.connector }} is not running: its state is {{ $labels.state }}"
          description: "`hstream connector list` shows the cause and the time of the next retry."

      - alert: HStreamTableNotInSync
        # All tables of a failed connector have failed, and it has its own alert.
        expr: |
          count by (connector) (max by (connector, table) (hstream_connector_table_state{state=~"stale|failed"}))
            unless on (connector) hstream_connector_state{state=~"failed|stranded"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Connector {{ $labels.connector }} has stale or failed tables: {{ $value }}"
          description: "Their copies are wrong or get no changes. `hstream connector describe` has the reason and the remedy for each."

      - alert: HStreamConnectorRetries
        # The retries end briefly when the program gives up and is started again.
        expr: max by (connector) (max_over_time(hstream_connector_retry_seconds[2m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The requests of connector {{ $labels.connector }} have been failing for 10 minutes"
          description: "`hstream connector list` shows the last answer of the other system."

      - alert: HStreamConnectorQueued
        expr: max by (connector) (hstream_connector_state{state="waiting"}) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Connector {{ $labels.connector }} has waited for a free slot for 30 minutes"
          description: "Sinks and change capture never end, so they keep their slots. Raise `max-running`, or pause another connector."

      - alert: HStreamSourceRetainsLog
        # Paused sources are included, because they retain the most. Set the limit well below the database's free disk space.
        expr: max by (connector) (hstream_connector_retained_bytes) > 1024 * 1024 * 1024
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The database of source {{ $labels.connector }} retains {{ $value | humanize1024 }}B of log for it"
          description: "Its disk can fill up. `hstream connector list` shows the state of the source. Resume or repair it, or delete it to free the log."

      - alert: HStreamSinkFallsBehind
        # Paused sinks are excluded.
        expr: |
          hstream_sink_lag_seconds > 900 and deriv(hstream_sink_lag_seconds[15m]) > 0
            unless ignoring (state, stream) hstream_connector_state{state="paused"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Sink {{ $labels.connector }} is lagging: its oldest unconfirmed record of {{ $labels.stream }} is {{ $value | humanizeDuration }} old"
          description: "The destination is down, too slow or not confirming. `hstream connector list` shows the state of the sink."

      - alert: HStreamQueryAborted
        expr: max by (query) (hstream_query_state{state="aborted"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} has aborted"
          description: "The console and `SHOW QUERIES;` show the cause. `RESUME QUERY {{ $labels.query }};` resumes it from where it stopped. A query that lacked memory resumes by itself when a node has room."

      - alert: HStreamTableFull
        expr: max by (table) (hstream_table_full) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Table {{ $labels.table }} is full and accepts only deletions"
          description: "Delete rows, drop a column, or raise the memory limit. Stored changes wait, and apply when the table has room."

      - alert: HStreamQueryFallsBehind
        # Paused queries are excluded.
        expr: |
          hstream_query_lag_seconds > 300 and deriv(hstream_query_lag_seconds[15m]) > 0
            and ignoring (state) hstream_query_state{state=~"running|resuming"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} is lagging: its oldest unread record is {{ $value | humanizeDuration }} old"
          description: "The query is blocked, fails repeatedly or cannot keep up with its input. The console and `SHOW QUERIES;` show the cause."

      - alert: HStreamStoreDamaged
        expr: max by (job, code) (hstream_findings{code=~"records_damaged|replica_damaged|replicas_diverged"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "Stored data is damaged: {{ $labels.code }}"
          description: "Keep all backups, and stop or erase no NATS peer yet. `hstream doctor` has the affected streams, the peer and the remedy."

      - alert: HStreamFinding
        # The other codes have alerts of their own, or only give advice.
        expr: |
          max by (job, code) (hstream_findings{code=~"check_incomplete|dead_letters|dead_letters_unwritable|expires_before_due|query_failing|records_failing|rollback_incomplete|scrub_incomplete|stopped_holder|store_space_low|store_almost_full|store_unlimited|table_differs|watermark_ahead|workers_lost"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Findings with the code {{ $labels.code }}: {{ $value }}"
          description: "`hstream doctor` and the console's overview have their subjects and remedies."

      - alert: HStreamRefusesCalls
        expr: rate(hstream_refused_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} is refusing requests: {{ $labels.limit }} is at its limit"
          description: "Look for clients that open too many connections or consumers, or add nodes."

      - alert: HStreamCallsFail
        # Statuses that report a mistake of the client are excluded.
        expr: |
          sum by (instance, method) (rate(hstream_calls_total{status=~"UNKNOWN|INTERNAL|UNAVAILABLE|DATA_LOSS|DEADLINE_EXCEEDED"}[5m]))
            / sum by (instance, method) (rate(hstream_calls_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.method }} calls fail on node {{ $labels.instance }}"
          description: "Check the clients' errors and the node's log for the cause."

      - alert: HStreamHttpRequestsFail
        # Probes fail by design while a node starts or stops.
        expr: |
          sum by (instance, route) (rate(hstream_http_requests_total{route=~"/v1/.*", status=~"5.."}[5m]))
            / sum by (instance, route) (rate(hstream_http_requests_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.route }} fail on node {{ $labels.instance }}"
          description: "Check the clients' errors and the node's log for the cause."

      - alert: HStreamCertificateExpires
        # In the last 14 days, but only in the last fifth of the lifetime: automatic renewal is usually due when a third remains.
        expr: hstream_certificate_expiry_timestamp_seconds - time() < clamp_max(hstream_certificate_lifetime_seconds / 5, 14 * 86400)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of node {{ $labels.instance }} expires soon"
          description: "Renew it. The node's log has the time and the flag that names the file."

      - alert: HStreamCertificateExpired
        expr: hstream_certificate_expiry_timestamp_seconds - time() < 0
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of node {{ $labels.instance }} has expired"
          description: "New connections fail until it is renewed."

      - alert: HStreamNodeHandshakesFail
        # Open connections keep working, so calls may fail only after the next restart.
        expr: increase(hstream_internal_handshake_failures_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "TLS keeps failing on the internal port of node {{ $labels.instance }}"
          description: "Its log names the other address and the cause. Correct the certificates before you restart a node."

  # Needs kube-state-metrics. The chart's CronJob has a name that ends with -backup.
  - name: hstream-backup
    rules:
      - alert: HStreamBackupFailed
        # The last scheduled Job has ended, and no Job has succeeded since it was due. A Job that hangs ends after backup.timeoutSeconds.
        expr: |
          max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{cronjob=~".*hstream.*-backup"})
            unless max by (namespace, cronjob) (kube_cronjob_status_last_successful_time)
              >= max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time)
            unless max by (namespace, cronjob) (kube_cronjob_status_active) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The last backup of CronJob {{ $labels.namespace }}/{{ $labels.cronjob }} failed"
          description: "Check the Job's log, or `kubectl describe job` if the Job has no pod."

  # Needs prometheus-nats-exporter on each NATS peer, with the options -prefix=nats -varz -healthz -jsz=streams.
  - name: hstream-nats
    rules:
      - alert: HStreamNatsPeerDown
        # The exporter can be up while its peer is down.
        expr: up{job=~".*hstream.*-nats"} unless on (job, instance) nats_healthz_status
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "NATS peer {{ with $labels.pod }}{{ . }}{{ else }}{{ $labels.instance }}{{ end }} is down"
          description: "Streams whose only replica is on this peer are unavailable. Other appends continue while a majority of the peers is up. Check its log."

      - alert: HStreamNatsPeerBehind
        expr: nats_healthz_status{job=~".*hstream.*-nats"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "NATS peer {{ $labels.server_id }} has lagging replicas"
          description: "Do not stop another peer now. `/healthz` on its port 8222 names the lagging replicas."

      - alert: HStreamNatsNoLeader
        # A stream on a single server needs no leader.
        expr: max by (job, stream_name) (nats_stream_last_seq{job=~".*hstream.*-nats", stream_leader="", is_stream_leader="false"}) >= 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Stream {{ $labels.stream_name }} in NATS has no leader and accepts no writes"
          description: "A majority of the peers with its replicas are down or cannot reach each other."

      - alert: HStreamNatsDiskNearlyFull
        expr: |
          nats_varz_jetstream_stats_storage{job=~".*hstream.*-nats"}
            / nats_varz_jetstream_config_max_storage{job=~".*hstream.*-nats"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "NATS peer {{ $labels.server_id }} uses {{ $value | humanizePercentage }} of its disk"
          description: "Appends are refused when the disks are almost full. Trim or delete the largest streams (hstream_stream_bytes), shorten the retention, or enlarge the volumes."
