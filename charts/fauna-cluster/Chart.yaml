apiVersion: v2
name: fauna-cluster
description: A FaunaCluster with its object store, backup schedule, log archive and databases.
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"
keywords: [database, raft, backup]
