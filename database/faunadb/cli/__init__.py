"""The `faunadb` command-line tool, which parses arguments and starts the other packages.

    serve                      run a member                serve.py
    dev, dev-ca                run a local database        dev.py, dev_cluster.py, dev_ca.py, demo/
    status, cluster, member,   call the admin API          admin.py
    standby, fencing
    volume                     inspect and compact data    volume.py, inspect_data.py
    backup, standby replay     use a backup store          backup/
    export                     export a database           export/
    import                     load exported data          importer/
    schema                     manage schema files         schema/
    shell                      run queries                 shell/, connection.py
    workload                   run a checked application   workload/

`main.py` collects the commands. `kubectl fauna` shares the help (`groups.py`), the JSON output
(`output.py`) and `completion.py`. The exit codes are defined in `server/process/exit_codes.py`.

Note: the kernel discards a signal that PID 1 does not handle. In a container, SIGTERM therefore
gets its default effect here, before the slow imports. A command may install its own handler later.
"""

import os
import signal

if os.getpid() == 1:
    signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
