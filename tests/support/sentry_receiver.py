"""A server on loopback that collects the events which Sentry's SDK sends."""

import gzip
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TRACKING = """import sentry_sdk


def start(dsn: str) -> bool:
    sentry_sdk.init(dsn)
    return True
"""
"""The Python module of docs/handbook/monitoring.md."""


class SentryReceiver(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Envelopes)
        self.events = []
        self.dsn = f"http://key@127.0.0.1:{self.server_port}/1"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def about(self, text):
        """Return the events whose message has this text."""
        return [event for event in self.events if text in event["logentry"]["formatted"]]


class _Envelopes(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers.get("Content-Encoding") == "gzip":
            body = gzip.decompress(body)
        _, *lines = map(json.loads, body.splitlines())
        items = zip(lines[::2], lines[1::2], strict=True)
        self.server.events += [item for head, item in items if head["type"] == "event"]
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass
