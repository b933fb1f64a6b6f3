# Tests when each alert fires and for how long. Run with `dev/alerts.sh`.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a log that is full stays an alert
    interval: 1m
    input_series:
      - series: hstream_log_free_bytes{instance="a"}
        values: "1e10-1e8x100 0x1000"
      - series: hstream_log_free_bytes{instance="b"}
        values: "1e15x1100"
      - series: hstream_exporter_stream_append_failed{instance="a",stream="orders",server_host="x"}
        values: "0x100 0+60x1000"
    alert_rule_test:
      - alertname: HStreamFull
        eval_time: 90m
        exp_alerts: []
      - alertname: HStreamFull
        eval_time: 18h
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: "The log of node a is full: appends are refused"
              description: "Trim or delete the largest streams (hstream_stream_bytes), shorten the retention, or enlarge the disk or the NATS account limit."
      - alertname: HStreamAppendsFail
        eval_time: 18h
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, stream: orders }
            exp_annotations:
              summary: "Appends to stream orders are failing on node a"
              description: "Check the producers' errors and the node's log for the cause."

  - name: a finding is one alert for all nodes, unless it has an alert of its own
    interval: 1m
    input_series:
      - series: hstream_findings{job="hstream",instance="a",code="stopped_holder",severity="warning"}
        values: "2x20"
      - series: hstream_findings{job="hstream",instance="b",code="stopped_holder",severity="warning"}
        values: "2x20"
      - series: hstream_findings{job="hstream",instance="a",code="table_full",severity="critical"}
        values: "1x20"
    alert_rule_test:
      - alertname: HStreamFinding
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, job: hstream, code: stopped_holder }
            exp_annotations:
              summary: "Findings with the code stopped_holder: 2"
              description: "`hstream doctor` and the console's overview have their subjects and remedies."

  - name: damage is one critical alert for all nodes, without a delay
    interval: 1m
    input_series:
      - series: hstream_findings{job="hstream",instance="a",code="replica_damaged",severity="critical"}
        values: "0 1"
      - series: hstream_findings{job="hstream",instance="b",code="replica_damaged",severity="critical"}
        values: "0 1"
      - series: hstream_findings{job="hstream",instance="a",code="records_damaged",severity="critical"}
        values: "0 0"
    alert_rule_test:
      - alertname: HStreamStoreDamaged
        eval_time: 0m
      - alertname: HStreamStoreDamaged
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: hstream, code: replica_damaged }
            exp_annotations:
              summary: "Stored data is damaged: replica_damaged"
              description: "Keep all backups, and stop or erase no NATS peer yet. `hstream doctor` has the affected streams, the peer and the remedy."

  - name: streams that cannot be reached or lack copies are one alert each, however many nodes tell it
    interval: 1m
    input_series:
      - series: hstream_streams_unreachable{job="hstream",instance="a"}
        values: "0 0 2x30"
      - series: hstream_streams_unreachable{job="hstream",instance="b"}
        values: "0 0 2x30"
      - series: hstream_streams_lacking_copies{job="hstream",instance="a"}
        values: "0 0 7x30"
      - series: hstream_streams_lacking_copies{job="hstream",instance="b"}
        values: "0x33"
    alert_rule_test:
      - alertname: HStreamStreamsUnreachable
        eval_time: 2m
        exp_alerts: []
      - alertname: HStreamStreamsUnreachable
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, job: hstream }
            exp_annotations:
              summary: "Records of 2 streams are unreachable"
              description: "The NATS servers that store them do not respond. `hstream node status` lists the streams and the remedy."
      - alertname: HStreamCopiesMissing
        eval_time: 5m
        exp_alerts: []
      - alertname: HStreamCopiesMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: hstream }
            exp_annotations:
              summary: "7 streams are under-replicated"
              description: "A NATS server is down or lagging. `hstream node status` names it. Restart or replace it."

  - name: a connector that fails at every try is an alert although it runs for a moment each time
    interval: 1m
    input_series:
      - series: hstream_connector_state{connector="people",state="failed"}
        values: "_ 0 1 1 1 1 0 1 1 1 1 0 1 1 1 1 0 1 1 1 1 0 1 1 1 1 0 1 1 1 1"
      - series: hstream_connector_state{connector="orders",state="failed"}
        values: "0 0 1 0x30"
    alert_rule_test:
      - alertname: HStreamConnectorFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, connector: people, state: failed }
            exp_annotations:
              summary: "Connector people is not running: its state is failed"
              description: "`hstream connector list` shows the cause and the time of the next retry."

  - name: a source that retains much log is an alert unless it catches up, and so is a connector that stays queued
    interval: 1m
    input_series:
      - series: hstream_connector_retained_bytes{connector="shop"}
        values: "0 2147483648x40"
      - series: hstream_connector_retained_bytes{connector="burst"}
        values: "0x25 2147483648x10 4096x10"
      - series: hstream_connector_state{connector="late",state="waiting"}
        values: "0 1x40"
      - series: hstream_connector_state{connector="brief",state="waiting"}
        values: "0x30 1x10"
    alert_rule_test:
      - alertname: HStreamSourceRetainsLog
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: warning, connector: shop }
            exp_annotations:
              summary: "The database of source shop retains 2GiB of log for it"
              description: "Its disk can fill up. `hstream connector list` shows the state of the source. Resume or repair it, or delete it to free the log."
      - alertname: HStreamConnectorQueued
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: warning, connector: late }
            exp_annotations:
              summary: "Connector late has waited for a free slot for 30 minutes"
              description: "Sinks and change capture never end, so they keep their slots. Raise `max-running`, or pause another connector."

  - name: wrong tables and lasting retries are alerts, but a snapshot and a brief outage are not
    interval: 1m
    input_series:
      - series: hstream_connector_table_state{connector="shop",table="orders",state="stale"}
        values: "1x15"
      - series: hstream_connector_table_state{connector="shop",table="items",state="copying"}
        values: "1x15"
      - series: hstream_connector_table_state{connector="down",table="orders",state="failed"}
        values: "1x15"
      - series: hstream_connector_state{connector="down",state="failed"}
        values: "1x15"
      - series: hstream_connector_retry_seconds{connector="hook"}
        values: "0+60x6 0+60x8"
      - series: hstream_connector_retry_seconds{connector="brief"}
        values: "0x10 0+60x4"
    alert_rule_test:
      - alertname: HStreamTableNotInSync
        eval_time: 14m
        exp_alerts:
          - exp_labels: { severity: warning, connector: shop }
            exp_annotations:
              summary: "Connector shop has stale or failed tables: 1"
              description: "Their copies are wrong or get no changes. `hstream connector describe` has the reason and the remedy for each."
      - alertname: HStreamConnectorRetries
        eval_time: 14m
        exp_alerts:
          - exp_labels: { severity: warning, connector: hook }
            exp_annotations:
              summary: "The requests of connector hook have been failing for 10 minutes"
              description: "`hstream connector list` shows the last answer of the other system."

  - name: a full table is an alert
    interval: 1m
    input_series:
      - series: hstream_table_full{table="orders"}
        values: "0 0 1x10"
      - series: hstream_table_full{table="stock"}
        values: "0x12"
    alert_rule_test:
      - alertname: HStreamTableFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, table: orders }
            exp_annotations:
              summary: "Table orders is full and accepts only deletions"
              description: "Delete rows, drop a column, or raise the memory limit. Stored changes wait, and apply when the table has room."

  - name: a query that has stopped is an alert, and one that falls behind unless its user has paused it
    interval: 1m
    input_series:
      - series: hstream_query_state{query="late",state="aborted"}
        values: "0 0 1x60"
      - series: hstream_query_state{query="slow",state="running"}
        values: "1x60"
      - series: hstream_query_lag_seconds{query="slow"}
        values: "0+60x60"
      - series: hstream_query_state{query="rests",state="running"}
        values: "0x60"
      - series: hstream_query_state{query="rests",state="paused"}
        values: "1x60"
      - series: hstream_query_lag_seconds{query="rests"}
        values: "0+60x60"
    alert_rule_test:
      - alertname: HStreamQueryAborted
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, query: late }
            exp_annotations:
              summary: "Query late has aborted"
              description: "The console and `SHOW QUERIES;` show the cause. `RESUME QUERY late;` resumes it from where it stopped. A query that lacked memory resumes by itself when a node has room."
      - alertname: HStreamQueryFallsBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, query: slow }
            exp_annotations:
              summary: "Query slow is lagging: its oldest unread record is 30m 0s old"
              description: "The query is blocked, fails repeatedly or cannot keep up with its input. The console and `SHOW QUERIES;` show the cause."

  - name: a NATS peer that is down or behind is an alert of its own, and no node
    interval: 1m
    input_series:
      # The first peer is running, the second is gone, and only the exporter of the third is left.
      - series: up{job="prod/hstream-nats",instance="a",pod="hstream-nats-0"}
        values: "1x60"
      - series: up{job="prod/hstream-nats",instance="b",pod="hstream-nats-1"}
        values: "1x10 0x50"
      - series: up{job="prod/hstream-nats",instance="c",pod="hstream-nats-2"}
        values: "1x60"
      - series: nats_healthz_status{job="prod/hstream-nats",instance="a",server_id="hstream-nats-0"}
        values: "0x10 1x50"
      - series: nats_healthz_status{job="prod/hstream-nats",instance="b",server_id="hstream-nats-1"}
        values: "0x10 stale"
      - series: nats_healthz_status{job="prod/hstream-nats",instance="c",server_id="hstream-nats-2"}
        values: "0x20 stale"
      - series: up{job="hstream",instance="d"}
        values: "0x60"
    alert_rule_test:
      - alertname: HStreamNodeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: hstream, instance: d }
            exp_annotations:
              summary: "Node d is down"
              description: "Other nodes take over its resources. Check its log and `hstream node status`."
      - alertname: HStreamNatsPeerDown
        eval_time: 10m
        exp_alerts: []
      - alertname: HStreamNatsPeerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: prod/hstream-nats, instance: b, pod: hstream-nats-1 }
            exp_annotations:
              summary: "NATS peer hstream-nats-1 is down"
              description: "Streams whose only replica is on this peer are unavailable. Other appends continue while a majority of the peers is up. Check its log."
          - exp_labels: { severity: critical, job: prod/hstream-nats, instance: c, pod: hstream-nats-2 }
            exp_annotations:
              summary: "NATS peer hstream-nats-2 is down"
              description: "Streams whose only replica is on this peer are unavailable. Other appends continue while a majority of the peers is up. Check its log."
      - alertname: HStreamNatsPeerBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: prod/hstream-nats, instance: a, server_id: hstream-nats-0 }
            exp_annotations:
              summary: "NATS peer hstream-nats-0 has lagging replicas"
              description: "Do not stop another peer now. `/healthz` on its port 8222 names the lagging replicas."

  - name: a stream of NATS without a leader is one alert, and a disk that fills is one
    interval: 1m
    input_series:
      - series: nats_stream_last_seq{job="prod/hstream-nats",instance="a",stream_name="lost",stream_leader="",is_stream_leader="false"}
        values: "7x60"
      - series: nats_stream_last_seq{job="prod/hstream-nats",instance="b",stream_name="lost",stream_leader="",is_stream_leader="false"}
        values: "0x60"
      - series: nats_stream_last_seq{job="prod/hstream-nats",instance="a",stream_name="led",stream_leader="b",is_stream_leader="false"}
        values: "7x60"
      - series: nats_stream_last_seq{job="prod/single-hstream-nats",instance="e",stream_name="alone",stream_leader="",is_stream_leader="true"}
        values: "7x60"
      - series: nats_varz_jetstream_stats_storage{job="prod/hstream-nats",instance="a",server_id="hstream-nats-0"}
        values: "0+10x60"
      - series: nats_varz_jetstream_config_max_storage{job="prod/hstream-nats",instance="a",server_id="hstream-nats-0"}
        values: "600x60"
    alert_rule_test:
      - alertname: HStreamNatsNoLeader
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical, job: prod/hstream-nats, stream_name: lost }
            exp_annotations:
              summary: "Stream lost in NATS has no leader and accepts no writes"
              description: "A majority of the peers with its replicas are down or cannot reach each other."
      - alertname: HStreamNatsDiskNearlyFull
        eval_time: 30m
        exp_alerts: []
      - alertname: HStreamNatsDiskNearlyFull
        eval_time: 54m
        exp_alerts:
          - exp_labels: { severity: warning, job: prod/hstream-nats, instance: a, server_id: hstream-nats-0 }
            exp_annotations:
              summary: "NATS peer hstream-nats-0 uses 90% of its disk"
              description: "Appends are refused when the disks are almost full. Trim or delete the largest streams (hstream_stream_bytes), shorten the retention, or enlarge the volumes."

  - name: a backup that failed or never succeeded is an alert, and one that runs or succeeded is not
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="failed",cronjob="hstream-backup"}
        values: "200x60"
      - series: kube_cronjob_status_last_successful_time{namespace="failed",cronjob="hstream-backup"}
        values: "110x60"
      - series: kube_cronjob_status_active{namespace="failed",cronjob="hstream-backup"}
        values: "0x60"
      - series: kube_cronjob_status_last_schedule_time{namespace="never",cronjob="hstream-backup"}
        values: "200x60"
      - series: kube_cronjob_status_active{namespace="never",cronjob="hstream-backup"}
        values: "0x60"
      - series: kube_cronjob_status_last_schedule_time{namespace="running",cronjob="hstream-backup"}
        values: "200x60"
      - series: kube_cronjob_status_last_successful_time{namespace="running",cronjob="hstream-backup"}
        values: "110x60"
      - series: kube_cronjob_status_active{namespace="running",cronjob="hstream-backup"}
        values: "1x60"
      - series: kube_cronjob_status_last_schedule_time{namespace="done",cronjob="hstream-backup"}
        values: "200x60"
      - series: kube_cronjob_status_last_successful_time{namespace="done",cronjob="hstream-backup"}
        values: "210x60"
      - series: kube_cronjob_status_active{namespace="done",cronjob="hstream-backup"}
        values: "0x60"
      - series: kube_cronjob_status_last_schedule_time{namespace="failed",cronjob="other-backup"}
        values: "200x60"
      - series: kube_cronjob_status_last_successful_time{namespace="failed",cronjob="other-backup"}
        values: "110x60"
      - series: kube_cronjob_status_active{namespace="failed",cronjob="other-backup"}
        values: "0x60"
    alert_rule_test:
      - alertname: HStreamBackupFailed
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: failed, cronjob: hstream-backup }
            exp_annotations:
              summary: "The last backup of CronJob failed/hstream-backup failed"
              description: "Check the Job's log, or `kubectl describe job` if the Job has no pod."
          - exp_labels: { severity: warning, namespace: never, cronjob: hstream-backup }
            exp_annotations:
              summary: "The last backup of CronJob never/hstream-backup failed"
              description: "Check the Job's log, or `kubectl describe job` if the Job has no pod."

  - name: a sink that falls behind is an alert unless it is paused
    interval: 1m
    input_series:
      - series: hstream_sink_lag_seconds{instance="a",connector="lake",stream="orders"}
        values: "0+60x60"
      - series: hstream_sink_lag_seconds{instance="a",connector="archive",stream="orders"}
        values: "0+60x60"
      - series: hstream_connector_state{instance="a",connector="lake",state="paused"}
        values: "0x60"
      - series: hstream_connector_state{instance="a",connector="archive",state="paused"}
        values: "1x60"
    alert_rule_test:
      - alertname: HStreamSinkFallsBehind
        eval_time: 25m
        exp_alerts: []
      - alertname: HStreamSinkFallsBehind
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, connector: lake, stream: orders }
            exp_annotations:
              summary: "Sink lake is lagging: its oldest unconfirmed record of orders is 40m 0s old"
              description: "The destination is down, too slow or not confirming. `hstream connector list` shows the state of the sink."

  - name: failures of the server are an alert, and mistakes of clients and failed probes are not
    interval: 1m
    input_series:
      - series: hstream_calls_total{instance="a",method="Append",status="OK"}
        values: "0+180x30"
      - series: hstream_calls_total{instance="a",method="Append",status="UNAVAILABLE"}
        values: "0+60x30"
      - series: hstream_calls_total{instance="a",method="GetStream",status="NOT_FOUND"}
        values: "0+60x30"
      - series: hstream_http_requests_total{instance="a",method="GET",route="/v1/streams",status="503"}
        values: "0+60x30"
      - series: hstream_http_requests_total{instance="a",method="GET",route="/readyz",status="503"}
        values: "0+60x30"
    alert_rule_test:
      - alertname: HStreamCallsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, method: Append }
            exp_annotations:
              summary: "25% of the Append calls fail on node a"
              description: "Check the clients' errors and the node's log for the cause."
      - alertname: HStreamHttpRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, route: /v1/streams }
            exp_annotations:
              summary: "100% of the requests to /v1/streams fail on node a"
              description: "Check the clients' errors and the node's log for the cause."

  - name: a certificate is an alert near its end, relative to its lifetime
    interval: 1m
    input_series:
      # Both end after 10 hours. One is valid for a year, and the other for a day.
      - series: hstream_certificate_expiry_timestamp_seconds{instance="a",certificate="server"}
        values: "36000x700"
      - series: hstream_certificate_lifetime_seconds{instance="a",certificate="server"}
        values: "31536000x700"
      - series: hstream_certificate_expiry_timestamp_seconds{instance="a",certificate="store"}
        values: "36000x100"
      - series: hstream_certificate_lifetime_seconds{instance="a",certificate="store"}
        values: "86400x100"
    alert_rule_test:
      - alertname: HStreamCertificateExpires
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, certificate: server }
            exp_annotations:
              summary: "The server certificate of node a expires soon"
              description: "Renew it. The node's log has the time and the flag that names the file."
      - alertname: HStreamCertificateExpired
        eval_time: 9h
        exp_alerts: []
      - alertname: HStreamCertificateExpired
        eval_time: 11h
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, certificate: server }
            exp_annotations:
              summary: "The server certificate of node a has expired"
              description: "New connections fail until it is renewed."

  - name: failed handshakes between nodes alert only if they continue
    interval: 1m
    input_series:
      - series: hstream_internal_handshake_failures_total{instance="a"}
        values: "0+1x30"
      - series: hstream_internal_handshake_failures_total{instance="b"}
        values: "0x5 20x25"
    alert_rule_test:
      - alertname: HStreamNodeHandshakesFail
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "TLS keeps failing on the internal port of node a"
              description: "Its log names the other address and the cause. Correct the certificates before you restart a node."

  - name: a stream is one alert if it stays well above its size limit
    interval: 1m
    input_series:
      - series: hstream_stream_bytes{job="hstream",instance="a",stream="over"}
        values: "2147483648x60"
      - series: hstream_stream_bytes{job="hstream",instance="b",stream="over"}
        values: "2147483648x60"
      - series: hstream_stream_retention_bytes{job="hstream",instance="a",stream="over"}
        values: "1073741824x60"
      - series: hstream_stream_bytes{job="hstream",instance="a",stream="small"}
        values: "1000000x60"
      - series: hstream_stream_retention_bytes{job="hstream",instance="a",stream="small"}
        values: "1000x60"
      - series: hstream_stream_bytes{job="hstream",instance="a",stream="unlimited"}
        values: "2147483648x60"
    alert_rule_test:
      - alertname: HStreamStreamOverSizeLimit
        eval_time: 20m
        exp_alerts: []
      - alertname: HStreamStreamOverSizeLimit
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, job: hstream, stream: over }
            exp_annotations:
              summary: "Stream over holds 2GiB, well above its size limit"
              description: "Trims fail, or the size of its oldest records is only an estimate. Check the nodes' logs, or trim the stream."

  - name: held records that stay above the size limit raise their own alert
    interval: 1m
    input_series:
      - series: hstream_stream_bytes{job="hstream",instance="a",stream="held"}
        values: "3221225472x60"
      - series: hstream_stream_held_bytes{job="hstream",instance="a",stream="held"}
        values: "3221225472x60"
      - series: hstream_stream_retention_bytes{job="hstream",instance="a",stream="held"}
        values: "1073741824x60"
      - series: hstream_stream_held_bytes{job="hstream",instance="a",stream="burst"}
        values: "0x35 5000x5 0x20"
      - series: hstream_stream_retention_bytes{job="hstream",instance="a",stream="burst"}
        values: "1000x60"
      - series: hstream_stream_held_bytes{job="hstream",instance="a",stream="unlimited"}
        values: "3221225472x60"
    alert_rule_test:
      - alertname: HStreamHeldRecordsOverSizeLimit
        eval_time: 5m
        exp_alerts: []
      - alertname: HStreamHeldRecordsOverSizeLimit
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, job: hstream, stream: held }
            exp_annotations:
              summary: "Held records exceed the size limit of stream held by 2GiB"
              description: "`hstream stream describe held` names the holders. Resume or speed them up, or end their holds, before the disk is full."
      - alertname: HStreamStreamOverSizeLimit
        eval_time: 40m
        exp_alerts: []

  - name: an alert precedes the refusal of idempotency keys
    interval: 1m
    input_series:
      - series: hstream_idempotency_bytes{job="hstream",instance="a",stream="s"}
        values: "700x10 900x10"
      - series: hstream_idempotency_limit_bytes{job="hstream",instance="a",stream="s"}
        values: "1000x20"
    alert_rule_test:
      - alertname: HStreamIdempotencyMemoryLow
        eval_time: 9m
        exp_alerts: []
      - alertname: HStreamIdempotencyMemoryLow
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: hstream, instance: a, stream: s }
            exp_annotations:
              summary: "The idempotency keys of stream s are near their memory limit on a"
              description: "At the limit, the node refuses new keys. Shorten the stream's idempotency window, or raise the memory limit."

  - name: an alert precedes the expiry of unread records
    interval: 1m
    input_series:
      - series: hstream_stream_retention_seconds{job="hstream",instance="a",stream="s"}
        values: "3600x60"
      - series: hstream_reader_unread_expiry_seconds{job="hstream",instance="a",kind="table",reader="paused",stream="s"}
        values: "3600-60x60"
      - series: hstream_reader_unread_expiry_seconds{job="hstream",instance="a",kind="subscription",reader="current",stream="s"}
        values: "3590x60"
      - series: hstream_reader_unread_expiry_seconds{job="hstream",instance="a",kind="connector",reader="earlier",stream="unlimited"}
        values: "24000-60x60"
    alert_rule_test:
      - alertname: HStreamUnreadRecordsExpireSoon
        eval_time: 35m
        exp_alerts: []
      - alertname: HStreamUnreadRecordsExpireSoon
        eval_time: 50m
        exp_alerts:
          - exp_labels: { severity: warning, kind: table, reader: paused, stream: s }
            exp_annotations:
              summary: "Records of stream s that table paused has not read expire in 10m 0s"
              description: "Resume or speed up the reader, or let it hold its records. On NATS, a hold or a longer retention protects only later records."
          - exp_labels: { severity: warning, kind: connector, reader: earlier, stream: unlimited }
            exp_annotations:
              summary: "Records of stream unlimited that connector earlier has not read expire in 5h 50m 0s"
              description: "Resume or speed up the reader, or let it hold its records. On NATS, a hold or a longer retention protects only later records."

  - name: records that are removed unread raise an alert for half an hour, also in a new series
    interval: 1m
    input_series:
      - series: hstream_subscription_removed_unread_records_total{instance="a",subscription="current",stream="s"}
        values: "0x120"
      - series: hstream_subscription_removed_unread_records_total{instance="a",subscription="slow",stream="s"}
        values: "0x40 7x80"
      - series: hstream_subscription_removed_unread_records_total{instance="a",subscription="new",stream="s"}
        values: "_x40 3x80"
      - series: hstream_query_removed_unread_records_total{instance="a",query="q"}
        values: "0x40 2000x80"
      - series: hstream_connector_removed_unread_records_total{instance="a",connector="c"}
        values: "_x40 5x80"
    alert_rule_test:
      - alertname: HStreamRecordsRemovedUnread
        eval_time: 35m
        exp_alerts: []
      - alertname: HStreamRecordsRemovedUnread
        eval_time: 50m
        exp_alerts:
          - exp_labels: { severity: warning, subscription: slow, stream: s }
            exp_annotations:
              summary: "Records of stream s were removed before subscription slow delivered them"
              description: "`hstream doctor` has their number. Let the reader hold its records, raise the retention of the stream, or delete the reader if it is unused."
          - exp_labels: { severity: warning, subscription: new, stream: s }
            exp_annotations:
              summary: "Records of stream s were removed before subscription new delivered them"
              description: "`hstream doctor` has their number. Let the reader hold its records, raise the retention of the stream, or delete the reader if it is unused."
          - exp_labels: { severity: warning, query: q }
            exp_annotations:
              summary: "Records were removed before query q read them"
              description: "`hstream doctor` has their number. Let the reader hold its records, raise the retention of the stream, or delete the reader if it is unused."
          - exp_labels: { severity: warning, connector: c }
            exp_annotations:
              summary: "Records were removed before sink c read them"
              description: "`hstream doctor` has their number. Let the reader hold its records, raise the retention of the stream, or delete the reader if it is unused."
      - alertname: HStreamRecordsRemovedUnread
        eval_time: 90m
        exp_alerts: []

  - name: a subscription is stuck at its memory limit, or if its rejected records are not written
    interval: 1m
    input_series:
      - series: hstream_subscription_memory_full{subscription="full"}
        values: "1x30"
      - series: hstream_subscription_rejected_records{subscription="refused"}
        values: "3x30"
      - series: hstream_subscription_rejected_records{subscription="busy"}
        values: "3x30"
      - series: hstream_subscription_dead_letters_total{subscription="busy"}
        values: "0+5x30"
    alert_rule_test:
      - alertname: HStreamSubscriptionStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, subscription: full }
            exp_annotations:
              summary: "Subscription full has reached its memory limit, or cannot write its dead letters"
              description: "`hstream subscription status` gives the reason and the blocking record."
          - exp_labels: { severity: warning, subscription: refused }
            exp_annotations:
              summary: "Subscription refused has reached its memory limit, or cannot write its dead letters"
              description: "`hstream subscription status` gives the reason and the blocking record."

  - name: a key is stalled after five minutes
    interval: 1m
    input_series:
      - series: hstream_subscription_stalled_key_seconds{subscription="billing", record="1-2-3"}
        values: "60+60x10"
    alert_rule_test:
      - alertname: HStreamKeyStalled
        eval_time: 3m
      - alertname: HStreamKeyStalled
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, subscription: billing, record: 1-2-3 }
            exp_annotations:
              summary: "Record 1-2-3 of subscription billing has held back its key for 6m 0s"
              description: "`hstream subscription status billing` shows its error. Correct the cause, or skip the record with `hstream queue cancel billing 1-2-3`."

  - name: lasting memory pressure is an alert, and one large statement is not
    interval: 1m
    input_series:
      - series: hstream_memory_pressure{instance="a"}
        values: "1x30"
      - series: hstream_memory_pressure{instance="b"}
        values: "0x17 1x12"
    alert_rule_test:
      - alertname: HStreamMemoryPressure
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "Node a is short of memory: large statements and growing queries may fail"
              description: "Raise its memory limit, or pause or drop the largest queries (hstream_query_held_bytes)."
