"""One run of the workload, with the library that schedules and counts it."""

import json
import os
import subprocess
import sys
import sysconfig
from pathlib import Path

from support.cost.probe import SHARED_FILE_VARIABLE
from support.process.cluster import DIE_WITH_PARENT, ROOT

Profile = dict[str, float]  # "kind detail" -> the count for one operation

HERE = Path(__file__).parent
TIMEOUT_S = 900  # reached only if the processes hang; see the note in lockstep.c


def measure(folder: Path, planted_bytecodes: int = 0) -> dict[str, Profile]:
    """Run the workload in `folder`, and return each operation's profile by name."""
    library, shared, output = folder / "cost.so", folder / "shared", folder / "profiles.json"
    options = ["-shared", "-fPIC", "-O2", "-U_FORTIFY_SOURCE", "-Wall", "-Wextra", "-Werror"]
    options.append("-Wl,-z,lazy")  # setpriv loads the library too, and lacks Python's functions
    include = f"-I{sysconfig.get_path('include')}"
    subprocess.run(["gcc", *options, include, "-o", library, *HERE.glob("*.c")], check=True)
    shared.write_bytes(b"")
    paths = [HERE / "startup", ROOT / "database", ROOT / "operator", ROOT / "tests"]
    environment = {
        **os.environ,
        "LD_PRELOAD": str(library),
        "PYTHONDONTWRITEBYTECODE": "",  # the processes compile each module only once
        "PYTHONPYCACHEPREFIX": str(folder / "bytecode"),
        "PYTHONHASHSEED": "0",
        "PYTHONPATH": os.pathsep.join(map(str, paths)),
        "TMPDIR": str(folder),
        SHARED_FILE_VARIABLE: str(shared),
    }
    command = [sys.executable, "-P", "-m", "support.cost.workload", str(output)]
    if planted_bytecodes:
        command.append(str(planted_bytecodes))
    subprocess.run([*DIE_WITH_PARENT, *command], env=environment, check=True, timeout=TIMEOUT_S)
    profiles: dict[str, Profile] = json.loads(output.read_text())
    return profiles
