"""The commands that take, list, verify, restore and delete backups, and that archive the log.

commands.py         the options and help texts
settings.py         the types of the options, and their validation
runner.py           the store, the progress log and the exit codes of a command
run.py              the implementation of most commands
selection.py        the selection of a point to restore
restore.py          the implementation of `restore`
find_cluster.py     the implementation of `find-cluster`
restore_database.py the implementation of `restore-database` and `abandon-restore`
archive.py          the implementation of `archive`
catalog_output.py   the tables and the JSON of `backup list`
"""
