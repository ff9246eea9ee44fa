apiVersion: v2
name: dqlitefs
description: An unchanged SQLite application whose files are replicated by dqlitefs, on one pod that fails over or on all pods
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0" # native sidecars
keywords: [sqlite, replication, raft, failover]
