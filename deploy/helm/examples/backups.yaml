# A backup every night, of which two weeks stay on a volume that the chart creates. docs/kubernetes.md says how to restore one.
backup:
  schedule: "15 2 * * *"
  timeZone: Etc/UTC
  keep: 14
  volume:
    size: 200Gi
