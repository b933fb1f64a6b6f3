# Alerts on what nodes of HStream and their NATS peers tell Prometheus. Take them as they are, or change the limits to what your records can
# wait for.
groups:
  - name: hstream
    rules:
      - alert: HStreamNodeDown
        # The name of the job in the configuration of Prometheus. Those of NATS peers end with -nats.
        expr: up{job=~".*hstream.*", job!~".*-nats"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} does not answer"
          description: "Others take over what it serves. See its log and `hstream node status`."

      - alert: HStreamNoLease
        expr: hstream_lease_valid == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} has no lease"
          description: "It serves nothing that it owns, mostly because it does not reach its store. If all nodes say so, look at NATS."

      - alert: HStreamLogStopped
        expr: hstream_log_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The log of node {{ $labels.instance }} takes no appends"
          description: "After a failed write it takes none until the node is started again; over NATS the connection is lost. Its log says why."

      - alert: HStreamFull
        # What is free does not count the reserve, and is +Inf without a limit.
        expr: hstream_log_free_bytes < 16 * 1024 * 1024
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The log of node {{ $labels.instance }} is full: appends are refused"
          description: "Trim or delete streams, keep records for a shorter time, or give the disk or the NATS account more room."

      - alert: HStreamStreamsUnreachable
        # Every node tells all of them.
        expr: max by (job) (hstream_streams_unreachable) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Records of {{ $value }} streams cannot be reached"
          description: "The NATS servers that have them do not answer. `hstream node status` says which streams, and what to do."

      - alert: HStreamCopiesMissing
        expr: max by (job) (hstream_streams_lacking_copies) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} streams lack copies of their records"
          description: "A NATS server does not answer, or is behind. `hstream node status` says which. Start it again, or replace it."

      - alert: HStreamAppendsFail
        expr: sum by (instance, stream) (rate(hstream_exporter_stream_append_failed[5m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Appends to stream {{ $labels.stream }} fail at node {{ $labels.instance }}"
          description: "The errors of the producers say why, and so does the log of the node."

      - alert: HStreamDiskNearlyFull
        expr: hstream_disk_free_bytes / hstream_disk_size_bytes < 0.1 and hstream_log_segments > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of node {{ $labels.instance }} is free"
          description: "Appends are refused when it is full. Trim or delete streams, keep records for a shorter time, or enlarge the disk."

      - alert: HStreamNoRoomSoon
        expr: predict_linear(hstream_log_free_bytes[6h], 24 * 3600) < 0 and hstream_log_free_bytes < +Inf
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The log of node {{ $labels.instance }} is full within a day if it goes on like this"
          description: "Trim or delete streams, keep records for a shorter time, or give the disk or the NATS account more room."

      - alert: HStreamSubscriptionLagGrows
        # Also of one whose consumers are gone while nothing new comes.
        expr: hstream_subscription_lag_seconds > 600 and deriv(hstream_subscription_lag_seconds[15m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Subscription {{ $labels.subscription }} falls behind: its oldest open record is {{ $value | humanizeDuration }} old"
          description: "Its consumers are gone, too slow, or do not acknowledge. `hstream subscription consumers` lists the attached ones."

      - alert: HStreamConnectorFailed
        # A connector that failed runs again for a moment at each try, at most 5 minutes after the last one.
        expr: max by (connector, state) (max_over_time(hstream_connector_state{state=~"failed|stranded"}[10m])) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Connector {{ $labels.connector }} does not run: it is {{ $labels.state }}"
          description: "`hstream connector list` says why, and when it is tried again."

      - alert: HStreamQueryAborted
        expr: max by (query) (hstream_query_state{state="aborted"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} has stopped and does not go on by itself"
          description: "The console page and `SHOW QUERIES;` say why. `RESUME QUERY {{ $labels.query }};` starts it where it stopped."

      - alert: HStreamQueryFallsBehind
        # One that its user has paused may.
        expr: |
          hstream_query_lag_seconds > 300 and deriv(hstream_query_lag_seconds[15m]) > 0
            and ignoring (state) hstream_query_state{state=~"running|resuming"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Query {{ $labels.query }} falls behind: its oldest unread record is {{ $value | humanizeDuration }} old"
          description: "It waits, fails again and again, or gets more than it can read. The console page and `SHOW QUERIES;` say which."

      - alert: HStreamRefusesCalls
        expr: rate(hstream_refused_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} refuses callers: {{ $labels.limit }} is at its limit"
          description: "Look for clients that open too many connections or consumers, or add nodes."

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
          description: "The log of its Job has the reason, or `kubectl describe job` if the Job got no pod."

  # What prometheus-nats-exporter tells of each NATS peer, with its options -prefix=nats -varz -healthz -jsz=streams.
  - name: hstream-nats
    rules:
      - alert: HStreamNatsPeerDown
        # The exporter may be there without its peer.
        expr: up{job=~".*hstream.*-nats"} unless on (job, instance) nats_healthz_status
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "NATS peer {{ with $labels.pod }}{{ . }}{{ else }}{{ $labels.instance }}{{ end }} does not answer"
          description: "Streams with one copy wait for it if that is there. Appends go on as long as a majority of the peers runs. See its log."

      - alert: HStreamNatsPeerBehind
        expr: nats_healthz_status{job=~".*hstream.*-nats"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "NATS peer {{ $labels.server_id }} has copies that are not up to date"
          description: "Do not stop another peer now. `/healthz` at its port 8222 names what is behind."

      - alert: HStreamNatsNoLeader
        # A stream on a single server has none, and needs none.
        expr: max by (job, stream_name) (nats_stream_last_seq{job=~".*hstream.*-nats", stream_leader="", is_stream_leader="false"}) >= 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Stream {{ $labels.stream_name }} of NATS has no leader: nothing is written to it"
          description: "Most of the peers with its copies are down, or do not reach each other."

      - alert: HStreamNatsDiskNearlyFull
        expr: |
          nats_varz_jetstream_stats_storage{job=~".*hstream.*-nats"}
            / nats_varz_jetstream_config_max_storage{job=~".*hstream.*-nats"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "NATS peer {{ $labels.server_id }} uses {{ $value | humanizePercentage }} of its disk"
          description: "Appends are refused when the disks are almost full. Trim or delete streams, keep records for a shorter time, or enlarge the volumes."
