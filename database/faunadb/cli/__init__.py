"""The `faunadb` command-line tool, which parses arguments and starts the other packages.

    serve, dev                 run a member                main.py, serve_options.py
    init, status, member, ...  call the admin API          main.py, admin.py
    backup, restore, ...       manage backups              backup_commands.py, backup.py
    archive                    archive the log             backup_commands.py, archive.py
    inspect, dev-ca            offline tools               inspect_data.py, dev_ca.py

The exit codes are defined in `server/exit_codes.py`.
"""
