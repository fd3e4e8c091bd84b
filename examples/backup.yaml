# One immediate backup and a nightly schedule for the cluster `orders`. The Secret `s3` must have the
# keys access-key-id and secret-access-key. See docs/how-to/backup.md.
apiVersion: fauna.dev/v1alpha1
kind: FaunaBackup
metadata:
  name: orders-first
spec:
  clusterRef: {name: orders}
  verify: Restore
  storage:
    s3:
      bucket: backups
      prefix: fauna
      endpoint: http://minio.storage.svc:9000
      forcePathStyle: true
      credentials: {secretName: s3}
---
apiVersion: fauna.dev/v1alpha1
kind: FaunaScheduledBackup
metadata:
  name: orders-nightly
spec:
  schedule: "0 3 * * *"
  timeZone: Europe/Zurich
  retention:
    keepLast: 14
    maxAge: 720h
  template:
    spec:
      clusterRef: {name: orders}
      storage:
        s3:
          bucket: backups
          prefix: fauna
          endpoint: http://minio.storage.svc:9000
          forcePathStyle: true
          credentials: {secretName: s3}
