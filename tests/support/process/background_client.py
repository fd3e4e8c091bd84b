"""A client that writes and reads small things on one connection, in a process of its own.

    python beside.py HOST PORT SECRET

It asks until standard input ends, at least `OPERATIONS_MIN` times, and prints the 99th percentile
of its times in seconds. In the process of the test it would wait for that one's threads.
"""

import http.client
import json
import subprocess
import sys
import threading
import time

OPERATIONS_MIN = 1000
MADE = 'if (!Collection.byName("Beside").exists()) Collection.create({name: "Beside"})'
WRITE, READ = "Beside.create({n: 1}).n", "Beside.all().take(1).count()"


class Beside:
    """Such a process, from now to `p99_s`."""

    def __init__(self, host: str, port: int, secret: str) -> None:
        words = (sys.executable, __file__, host, str(port), secret)
        self._process = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def p99_s(self) -> float:
        """End it and return what it found."""
        said, _ = self._process.communicate(timeout=120)
        assert 0 == self._process.returncode
        return float(said)


def main(host: str, port: str, secret: str) -> None:
    ended = threading.Event()

    def listen() -> None:
        sys.stdin.read()
        ended.set()

    threading.Thread(target=listen, daemon=True).start()
    link = http.client.HTTPConnection(host, int(port), timeout=60)
    times: list[float] = []

    def ask(text: str) -> None:
        headers = {"authorization": f"Bearer {secret}"}
        link.request("POST", "/query/1", json.dumps({"query": text}), headers)
        response = link.getresponse()
        answer = response.read()
        assert 200 == response.status, answer

    ask(MADE)
    while len(times) < OPERATIONS_MIN or not ended.is_set():
        began_s = time.monotonic()
        ask(READ if len(times) % 2 else WRITE)
        times.append(time.monotonic() - began_s)
    sys.stdout.write(f"{sorted(times)[int(len(times) * 0.99)]}\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
