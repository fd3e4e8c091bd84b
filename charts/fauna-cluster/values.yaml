# Default values. docs/reference/helm-values.md describes each of them. `cluster`, `objectStore`,
# `scheduledBackup` and each of the `databases` take any field of their resource's spec.
name: ""
cluster:
  storage: {size: 20Gi}
objectStore: {}
scheduledBackup:
  schedule: "@daily"
databases: {}
schemas: {}
test:
  image: ""
  podLabels: {}
  database: {}
