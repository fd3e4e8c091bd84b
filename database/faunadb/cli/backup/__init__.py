"""The commands that take, list, verify, restore and delete backups, and that archive the log.

commands.py         the options and help texts
run.py              the implementation of most commands
restore_database.py the implementation of `restore-database` and `abandon-restore`
archive.py          the implementation of `archive`
catalog_output.py   the tables and the JSON of `backup list`
"""
