"""The FaunaScheduledBackup controller: cron scheduling and retention of backups."""
