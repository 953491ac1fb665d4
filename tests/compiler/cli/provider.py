"""A fake payment provider on the loopback address."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Provider(ThreadingHTTPServer):
    """Records each request on arrival, and responds after `seconds` once it is `open`.

    It charges each key at most once and rejects the customer `broke`. With `faulty`, the first
    request for a key gets no response, although some of these are charged.
    """

    daemon_threads = True
    request_queue_size = 512

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Answer)
        self.asked: list[dict[str, Any]] = []
        self.news = threading.Condition()
        self.open = threading.Event()
        self.open.set()
        self.closing = threading.Event()
        self.seconds = 0.0
        self.faulty = False
        self.charged: dict[str, str] = {}
        self.url = f"http://127.0.0.1:{self.server_address[1]}/charges"

    def charge(self, order: dict[str, Any]) -> dict[str, Any] | None:
        """Charge an order unless its key was charged. Return None to simulate a lost response."""
        with self.news:
            first = sum(asked["key"] == order["key"] for asked in self.asked) == 1
            if self.faulty and first and len(self.asked) % 2:
                return None
            if order["id"].startswith("broke"):
                return {"refused": True}
            self.charged.setdefault(order["key"], order["id"])
            return None if self.faulty and first else {"refused": False, "receipt": order["id"]}

    def wait_asked(self, count: int, seconds: float = 60) -> None:
        """Wait until `count` requests have arrived."""
        with self.news:
            found = self.news.wait_for(lambda: len(self.asked) >= count, seconds)
        assert found, f"asked {len(self.asked)} times, not {count}"


class _Answer(BaseHTTPRequestHandler):
    server: Provider

    def do_POST(self) -> None:
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with self.server.news:
            self.server.asked.append(order)
            self.server.news.notify_all()
        self.server.open.wait()
        self.server.closing.wait(self.server.seconds)
        answer = self.server.charge(order)
        body = json.dumps(answer).encode()
        try:
            self.send_response(503 if answer is None else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
        except ConnectionError:
            return  # the client was killed

    def log_message(self, format: str, *args: Any) -> None:
        """Suppress request logging."""


@contextmanager
def provider(kind: type[Provider] = Provider) -> Iterator[Provider]:
    """Run a provider for the duration of the block."""
    with kind() as found:
        thread = threading.Thread(target=found.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        try:
            yield found
        finally:
            found.open.set()
            found.closing.set()
            found.shutdown()
            thread.join()
