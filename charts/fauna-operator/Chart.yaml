apiVersion: v2
name: fauna-operator
description: Runs FaunaClusters, a strictly serializable document database on Kubernetes.
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"
keywords: [database, raft, operator]
