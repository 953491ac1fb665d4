"""A browser for `stock.cell`, which talks to a program in memory or to a node."""

import json
import re
from html import unescape
from pathlib import Path
from urllib.parse import urlencode

from tests.runtime.auth.served_programs import Answer

STOCK = Path(__file__).with_name("stock.cell")
FORM = "application/x-www-form-urlencoded"
PAGE = {"Accept": "text/html", "Sec-Fetch-Site": "same-origin"}


def sender_of(node):
    """Return what `Served.ask` is for a running node."""

    def ask(method, target, body=b"", headers=None):
        response = node.exchange(method, target, body, headers)
        named = {name.lower(): value for name, value in response.headers.items()}
        return Answer(response.status, named, response.body.decode())

    return ask


def multipart(fields, boundary="b"):
    """Return a body and its header. A value in bytes is a file."""
    body = b""
    for name, value in fields.items():
        is_file = isinstance(value, bytes)
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"'
        head += '; filename="a.png"' if is_file else ""
        body += f"{head}\r\n\r\n".encode() + (value if is_file else value.encode()) + b"\r\n"
    kind = f"multipart/form-data; boundary={boundary}"
    return body + f"--{boundary}--\r\n".encode(), {"Content-Type": kind}


class Visitor:
    """Sends requests through `ask`, as `user` if there is one."""

    def __init__(self, ask, user=None):
        self.ask, self.cookie = ask, {}
        if user:
            self.keep_session(self.post("/login", {"name": user, "password": "right"}))

    def keep_session(self, answer):
        self.cookie = {"Cookie": answer.headers["set-cookie"].partition(";")[0]}

    def get(self, target):
        return self.ask("GET", target, b"", PAGE | self.cookie)

    def post(self, target, fields, headers=None):
        if any(isinstance(value, bytes) for value in fields.values()):
            self._boundaries = getattr(self, "_boundaries", 0) + 1  # a browser draws a new one
            body, kind = multipart(fields, f"b{self._boundaries}")
        else:
            body, kind = urlencode(fields).encode(), {"Content-Type": FORM}
        return self.ask("POST", target, body, PAGE | self.cookie | kind | (headers or {}))

    def call(self, method, target, value=None):
        body = b"" if value is None else json.dumps(value).encode()
        return self.ask(method, target, body, {"Content-Type": "application/json"} | self.cookie)


def errors_of(answer):
    """Return the messages of a redrawn form by control, and those above it under ""."""
    controls = re.findall(r"<p>([^=<]*)=[^|]*\|([^<]+)</p>", answer.body)
    above = re.search(r"<h1>(?:ann |bob )?(.*?)</h1>", answer.body)[1]
    return {name: unescape(error) for name, error in [*controls, ("", above)] if error}
