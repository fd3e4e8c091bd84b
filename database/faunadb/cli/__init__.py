"""The `faunadb` command-line tool, which parses arguments and starts the other packages.

    serve, dev                 run a member                main.py, serve_options.py
    dev --members, --demo      run a local cluster         dev_cluster.py, demo/
    init, status, member, ...  call the admin API          main.py, admin.py
    backup, restore, ...       manage backups              backup/
    archive                    archive the log             backup/
    export                     export a database           export/
    import                     load exported data          importer/
    shell                      run queries                 shell/, connection.py
    inspect, dev-ca            offline tools               inspect_data.py, dev_ca.py

The exit codes are defined in `server/process/exit_codes.py`.

Note: the kernel discards a signal that PID 1 does not handle. In a container, SIGTERM therefore
gets its default effect here, before the slow imports. A command may install its own handler later.
"""

import os
import signal

if os.getpid() == 1:
    signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
