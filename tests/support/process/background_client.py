"""A background client that measures the latency of small reads and writes on one connection.

    python background_client.py HOST PORT SECRET

It sends queries until standard input closes, and at least `OPERATIONS_MIN` of them. It then prints
the 99th percentile latency in seconds. It runs as a separate process so that the test's threads do
not delay it.
"""

import http.client
import json
import subprocess
import sys
import threading
import time

OPERATIONS_MIN = 1000
CREATE_COLLECTION = 'if (!Collection.byName("Beside").exists()) Collection.create({name: "Beside"})'
WRITE, READ = "Beside.create({n: 1}).n", "Beside.all().take(1).count()"


class BackgroundClient:
    """A background client process, which runs until `p99_s` is called."""

    def __init__(self, host: str, port: int, secret: str) -> None:
        command = (sys.executable, __file__, host, str(port), secret)
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def p99_s(self) -> float:
        """Stop the client and return its 99th percentile latency."""
        output, _ = self._process.communicate(timeout=120)
        assert 0 == self._process.returncode
        return float(output)


def main(host: str, port: str, secret: str) -> None:
    stdin_closed = threading.Event()

    def wait_for_eof() -> None:
        sys.stdin.read()
        stdin_closed.set()

    threading.Thread(target=wait_for_eof, daemon=True).start()
    connection = http.client.HTTPConnection(host, int(port), timeout=60)
    latencies_s: list[float] = []

    def query(text: str) -> None:
        headers = {"authorization": f"Bearer {secret}"}
        connection.request("POST", "/query/1", json.dumps({"query": text}), headers)
        response = connection.getresponse()
        body = response.read()
        assert 200 == response.status, body

    query(CREATE_COLLECTION)
    while len(latencies_s) < OPERATIONS_MIN or not stdin_closed.is_set():
        started_s = time.monotonic()
        query(READ if len(latencies_s) % 2 else WRITE)
        latencies_s.append(time.monotonic() - started_s)
    sys.stdout.write(f"{sorted(latencies_s)[int(len(latencies_s) * 0.99)]}\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
