"""Serves programs that must have no diagnostics, and sends them JSON and files."""

import json
from functools import cache

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from tests.runtime.auth.served_programs import Served


def diagnostics(text):
    loaded = load_text(text)
    if loaded.program is None:
        return list(loaded.diagnostics)
    return list(check(loaded.program, Manifest()))


class Service(Served):
    def send(self, method, target, body, **headers):
        headers = {"Content-Type": "application/json", **headers}
        return self.ask(method, target, json.dumps(body), headers)

    def post(self, target, body):
        return self.send("POST", target, body)

    def get(self, target, headers=None):
        return self.ask("GET", target, headers=headers)

    def upload(self, target, *parts):
        """Post a multipart form. A part is a name and a String, or the Bytes of a file."""
        body = b""
        for name, content in parts:
            is_file = isinstance(content, bytes)
            more = '; filename="a.png"\r\nContent-Type: image/png' if is_file else ""
            head = f'--b\r\nContent-Disposition: form-data; name="{name}"{more}\r\n\r\n'
            body += head.encode() + (content if is_file else content.encode()) + b"\r\n"
        headers = {"Content-Type": "multipart/form-data; boundary=b"}
        return self.ask("POST", target, body + b"--b--", headers)


@cache
def service(text, *warnings):
    reported = diagnostics(text)
    assert {each.code for each in reported} == set(warnings), [each.message for each in reported]
    return Service(text)


def invalid_fields(response):
    assert response.status == 422, response
    return sorted(problem["field"] for problem in response.json["fields"])
