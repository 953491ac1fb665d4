"""Runs a built package under real ASGI servers, on a socket that the test opens."""

import http.client
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

SHOP = """
cell Shop {
    memory { stock: Map<String, Int> [persistent] }

    on put(item: String, level: Int) {
        require level >= 0 else "nothing can be less than nothing"
        stock.set(item, level)
        emit stocked({ item: item, level: level })
        { item: item, level: level }
    }
    on level(item: String) { stock.get(item) ?? 0 }
    on echo(value: Map) { value }
    on feed() { sse("stocked") }
    on elsewhere() { redirect("/level/pen") }
    on page() { html("<b>5 €</b>") }
    on nothing() { response(204, "") }
    on fails() { 1 / 0 }
    on ws(message: String) [events(stocked)] { { got: message } }
    on slowly(item: String, ms: Int) { sleep(ms) stock.set(item, ms) ms }
    on _secret() { 1 }
}

cell Prices {
    memory { prices: Map<String, Int> [persistent] }
    on put(item: String, price: Int) { prices.set(item, price) price }
    on level(item: String) { prices.get(item) ?? 0 }
    on raise(item: String) {
        sleep(1ms)
        prices.set(item, (prices.get(item) ?? 0) + 1)
        prices.get(item)
    }
}
"""
SERVERS = {
    "uvicorn": ["uvicorn", "--fd", "FD"],
    "hypercorn on asyncio": ["hypercorn", "--bind", "fd://FD"],
    "hypercorn on trio": ["hypercorn", "--worker-class", "trio", "--bind", "fd://FD"],
}


@dataclass
class Answer:
    status: int
    headers: dict[str, str]
    body: bytes


@dataclass
class Server:
    """A running server. It has its socket from the start, so clients need not wait for it."""

    port: int
    process: subprocess.Popen[bytes]

    def ask(self, method: str, target: str, body: bytes = b"", **headers: str) -> Answer:
        """Send one request on a new connection."""
        client = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            named = {name.replace("_", "-"): value for name, value in headers.items()}
            client.request(method, target, body or None, named)
            answer = client.getresponse()
            found = {name.lower(): value for name, value in answer.getheaders()}
            return Answer(answer.status, found, answer.read())
        finally:
            client.close()


@contextmanager
def serving(
    dist: Path, data: Path, command: list[str], name: str = "shop:asgi"
) -> Iterator[Server]:
    """Run `python -m command name` in a built package's directory, and stop it with SIGTERM."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        words = [word.replace("FD", str(listener.fileno())) for word in command]
        process = subprocess.Popen(
            [sys.executable, "-m", *words, name],
            cwd=dist,
            env={**os.environ, "SOMA_DATA": str(data), "PYTHONPATH": str(dist)},
            pass_fds=[listener.fileno()],
        )
        try:
            yield Server(listener.getsockname()[1], process)
        finally:
            process.terminate()
            try:
                process.wait(timeout=60)
            finally:
                process.kill()
                process.wait()
