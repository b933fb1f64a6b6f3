# Metrics of the nodes and NATS peers, alerts and the dashboard, for kube-prometheus-stack. That chart selects objects by the
# `release` label.
monitoring:
  serviceMonitor: true
  alerts: true
  labels:
    release: kube-prometheus-stack
  dashboard: true
nats:
  exporter:
    enabled: true
