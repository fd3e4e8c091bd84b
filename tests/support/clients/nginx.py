"""nginx as a reverse proxy with TLS. Apart from its paths, it has the default settings."""

import contextlib
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from devcluster.debian import unpack
from support.process.cluster import DIE_WITH_PARENT, ROOT, wait_until
from support.process.dev_server import free_listen_address

UNPACKED = ROOT / ".run/nginx"


def _program() -> str:
    program = Path(shutil.which("nginx") or UNPACKED / "usr/sbin/nginx")
    if not program.exists():
        unpack("nginx", UNPACKED)
    return str(program)


@contextlib.contextmanager
def nginx(folder: Path, upstream: str, tls: Path) -> Iterator[str]:
    """Serve `folder/app` and forward all else, with the certificate in `tls`. Yield the origin."""
    listen = free_listen_address()
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; events {{}}
        http {{
          access_log access.log; {" ".join(f"{kind}_temp_path {kind};" for kind in kinds)}
          server {{
            listen {listen} ssl; ssl_certificate {tls}/tls.crt; ssl_certificate_key {tls}/tls.key;
            location /app/ {{ root {folder}; }}
            location / {{ proxy_pass {upstream}; }}
          }}
        }}""")

    def is_listening() -> bool:
        host, port = listen.split(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    command = [_program(), "-p", str(folder), "-c", "nginx.conf", "-e", "stderr"]
    with subprocess.Popen([*DIE_WITH_PARENT, *command]) as process:
        try:
            wait_until(is_listening, "nginx listens")
            yield f"https://{listen}"
        finally:
            process.kill()
