"""The FaunaScheduledBackup controller: it creates backups on a cron schedule and applies
retention.
"""
