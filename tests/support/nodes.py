"""Soma nodes as real processes. `clusters.py` has those that restart and join each other."""

import http.client
import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import closing
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from somart.core.base.dashboard_token import TOKEN_HEADER, TOKEN_VARIABLE, dashboard_token
from tests.support.commands import run_python
from tests.support.processes import Process
from tests.support.programs import share_bytecode
from tests.support.waiting import wait_until

STOREFRONT = Path(__file__).with_name("storefront.cell")
"""The program of a `ServedNode` whose test needs no particular one."""

_DASHBOARD = "/__soma/"
_PUBLIC = ("/__soma/health", "/__soma/ready", "/__soma/metrics")


class Response(NamedTuple):
    status: int
    body: Any
    headers: Any


class Node(Process):
    """A process that serves a program. Asking for a port waits until the node has logged it."""

    host = "127.0.0.1"
    patience = 30
    """The response timeout in seconds."""

    @cached_property
    def port(self):
        return int(self.wait_for_log(r"listening on http://[^\s/]+:(\d+)")[1])

    @property
    def bus_port(self):
        return int(self.wait_for_log(r"bus: listening on \S*:(\d+)")[1])

    @property
    def socket_port(self):
        return int(self.wait_for_log(r"websocket: listening on \S*:(\d+)")[1])

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    @property
    def url(self):
        return f"http://{self.address}"

    @property
    def bus(self):
        return f"{self.host}:{self.bus_port}"

    def connect(self):
        return closing(http.client.HTTPConnection(self.host, self.port, timeout=self.patience))

    def exchange(self, method, path, content=None, headers=None):
        """Send bytes on a new connection, and return the response with its body as bytes."""
        with self.connect() as connection:
            connection.request(method, path, content, headers or {})
            response = connection.getresponse()
            return Response(response.status, response.read(), response.headers)

    def request(self, method, path, body=None, headers=None):
        """Send `body` as JSON, and return the response with its body decoded."""
        content = None if body is None else json.dumps(body).encode()
        response = self.exchange(method, path, content, headers)
        text = response.body.decode()
        is_json = response.headers.get_content_type() == "application/json"
        return response._replace(body=json.loads(text) if is_json else text)

    def get(self, path):
        """Return the body of a GET that must succeed."""
        response = self.request("GET", path)
        assert response.status == 200, (path, response.status, response.body)
        return response.body

    def post(self, path):
        """Return the body of a POST that must succeed."""
        response = self.request("POST", path)
        assert response.status == 200, (path, response.status, response.body)
        return response.body

    def status(self):
        return self.get("/__soma/cluster")

    def is_ready(self):
        """Return whether the readiness probe succeeds. Fails if the process has ended."""
        assert self.is_running(), self.log
        try:
            return self.request("GET", "/__soma/ready").status == 200
        except OSError:
            return False

    def wait_ready(self):
        wait_until(self.is_ready, f"{self.name} is ready")
        return self


class ServedNode(Node):
    """`soma serve` in the directory `folder / name`, on PostgreSQL if there is a `url`."""

    def __init__(self, folder, name, url, *options, program=STOREFRONT, command=None):
        self.directory = folder / name
        self.directory.mkdir(exist_ok=True)
        self._environment = {TOKEN_VARIABLE: dashboard_token(), **os.environ}
        if url:
            self._environment["SOMA_DATABASE_URL"] = url
        command = command or ["-m", "somac", "serve", str(program)]
        super().__init__(
            [sys.executable, *command, "-p", "0", "--quiet", "--node-id", name, *options],
            name,
            folder / f"{name}.log",
            cwd=self.directory,
            env=self._environment,
        )

    def as_operator(self, method, path):
        """Send a request with the dashboard token."""
        return self.request(method, path, headers={TOKEN_HEADER: self._environment[TOKEN_VARIABLE]})

    def get(self, path):
        """Return the body of a GET that must succeed. The dashboard's pages get its token."""
        if not path.startswith(_DASHBOARD) or path.startswith(_PUBLIC):
            return super().get(path)
        response = self.as_operator("GET", path)
        assert response.status == 200, (path, response.status, response.body)
        return response.body

    def call(self, handler, **arguments):
        """Return the result of a handler that must succeed."""
        status, body, _ = self.request("POST", f"/{handler}", arguments)
        assert status == 200, body
        return body["result"] if isinstance(body, dict) and "result" in body else body

    def leader(self):
        return self.status()["leader"]

    def run_beside(self, *arguments):
        """Run Python in this node's directory and on its database, and return the output."""
        return run_python(*arguments, cwd=self.directory, env=self._environment).check().out


class Server(Node):
    """A node from any command line, which listens once it is created. Its log is its stderr."""

    def __init__(self, command, folder, data, port=0):
        share_bytecode(folder)
        command = [*command, "-p", str(port), "--data", str(data)]
        super().__init__(command, "the server", cwd=folder, stdout=subprocess.DEVNULL)
        try:
            self.wait_for_log("listening on http://")
        except AssertionError:
            self.kill()
            raise

    def call(self, path, body=None, method=None):
        """Return the JSON response to a request, or (status, body) for an HTTP error."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data=data, method=method)
        try:
            with urllib.request.urlopen(request, timeout=self.patience) as response:
                return json.loads(response.read())
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.loads(error.read())
