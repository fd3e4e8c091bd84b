"""The FaunaCluster controller: it observes the cluster, plans one step and applies it."""
