"""The archive controller, a second reconcile loop for each FaunaCluster.

It manages the log archiver, the client certificate for backups, the base backups that keep the
cluster recoverable, the automatic backups that keep its recovery time within the target, and the
backup-related parts of the cluster's status.
"""
