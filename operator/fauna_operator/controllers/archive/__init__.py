"""The archive controller, a second reconcile loop for each FaunaCluster.

It manages the log archiver, the client certificate for backups, the base backups that keep the
cluster recoverable, and the backup-related parts of the cluster's status.
"""
