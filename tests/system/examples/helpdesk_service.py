"""Runs the help desk on each backend, with a payment provider and a mail relay on loopback."""

import json
import os
import re
import shutil
import signal
import socketserver
import threading
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import httpx

from tests.support.nodes import ServedNode
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

FOLDER = ROOT / "examples" / "helpdesk"
MAIN = FOLDER / "main.cell"
PASSWORD = "tea with milk"
DECLINED_SEATS = 13
SETTINGS = {
    "SECRET_KEY": "s" * 32,
    "FIRST_SUPERUSER": "root@example.com",
    "FIRST_SUPERUSER_PASSWORD": PASSWORD,
    "PROVIDER_KEY": "provider-key",
}


def previous_version(folder):
    """Write the program as it was before its last migration, when tickets stored `words`."""
    shutil.copytree(FOLDER, folder, ignore=shutil.ignore_patterns(".soma_data"))
    tickets = folder / "lib" / "tickets.cell"
    text = tickets.read_text("utf-8")
    for pattern, replacement in (
        (r"(?s)    migrate 2 \{.*?\n    \}\n", ""),
        (r"Map<Int, Ticket>", "Map<Int, OldTicket>"),
        (r"(may_see|announce|view)\(t: Ticket", r"\1(t: OldTicket"),
        (r"-> Ticket \{", "-> OldTicket {"),
        (r"\.\.\.by_id\(org, id\)", '...without(by_id(org, id), "words")'),
        (r"announce\(t\)", "announce(tickets[t.id])"),
        (r"tickets\.set\(t\.id, t\)", 'tickets.set(t.id, { ...t, words: ["old"] })'),
        (r"\.\.\.t, status", '...without(t, "words"), status'),
        (r"text_search\(q, .*?\)", 'filter(t => q == "" || contains(t.words, q))'),
    ):
        text, count = re.subn(pattern, replacement, text)
        assert count, pattern
    tickets.write_text(text, "utf-8")
    return folder / MAIN.name


class Provider(BaseHTTPRequestHandler):
    """Records each request, and responds once the server's `responding` is set."""

    def do_POST(self):
        invoice = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.received.append((invoice["id"], self.path, self.headers["Idempotency-Key"]))
        self.server.responding.wait(60)
        status = 402 if invoice["seats"] == DECLINED_SEATS and self.path == "/charge" else 204
        is_known = self.headers["Authorization"] == f"Bearer {SETTINGS['PROVIDER_KEY']}"
        self.send_response_only(status if is_known else 401)
        self.end_headers()


class Relay(socketserver.StreamRequestHandler):
    """Accepts and records each message."""

    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            command = line.strip().upper()
            if command == b"DATA":
                self.wfile.write(b"354 continue\r\n")
                lines = iter(lambda: self.rfile.readline() or b".\r\n", b".\r\n")
                self.server.received.append(b"".join(lines).decode())
            self.wfile.write(b"221 bye\r\n" if command == b"QUIT" else b"250 ok\r\n")


@contextmanager
def listening(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.received, server.responding = [], threading.Event()
        server.address = f"127.0.0.1:{server.server_address[1]}"
        server.responding.set()
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield server
        finally:
            server.responding.set()
            server.shutdown()


class Service(ExitStack):
    """The nodes of one deployment. Requests go to them in turn, each on a new connection."""

    def __init__(self, folder):
        super().__init__()
        self.folder, self.nodes, self._turn = folder, {}, 0
        self.database, self.options = None, {"n1": ()}
        self.provider = self.enter_context(listening(Provider))
        self.relay = self.enter_context(listening(Relay))
        self.http = self.enter_context(
            httpx.Client(headers={"Connection": "close"}, timeout=30, trust_env=False)
        )
        self.settings = SETTINGS | {
            "PROVIDER_URL": f"http://{self.provider.address}",
            "SMTP_ADDRESS": self.relay.address,
        }
        self.callback(self.kill)

    def start(self, program=MAIN, names=()):
        for name in names or self.options:
            options = self.options[name]
            self.nodes[name] = ServedNode(
                self.folder, name, self.database, *options, program=program
            )
            assert self.nodes[name].port  # The next node finds the compiled program in the cache.
        for node in self.nodes.values():
            node.wait_ready()

    def upgrade(self):
        """Replace the nodes one by one."""
        for name in self.options:
            assert self.nodes[name].stop() == 0
            self.start(names=[name])

    def kill(self):
        """Send SIGKILL to every node and worker."""
        for node in self.nodes.values():
            if node.process.poll() is None:
                tasks = Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children")
                workers = tasks.read_text().split() if self.database else ()
                for pid in (node.process.pid, *map(int, workers)):
                    os.kill(pid, signal.SIGKILL)
                node.process.wait()
            print(f"--- {node.name}\n{node.log}")

    def wait_for_log(self, text):
        wait_until(lambda: any(text in node.log for node in self.nodes.values()), text)

    def url(self, path):
        self._turn += 1
        node = list(self.nodes.values())[self._turn % len(self.nodes)]
        return f"http://{node.address}/api/v1{path}"

    def signup(self, name):
        account = {"email": f"{name}@example.com", "password": PASSWORD}
        return Client(self).call("POST /users/signup", 201, json=account)

    def login(self, name, password=PASSWORD):
        form = {"grant_type": "password", "username": f"{name}@example.com", "password": password}
        token = Client(self).call("POST /login/access-token", data=form)["access_token"]
        return Client(self, {"Authorization": f"Bearer {token}"})

    def user(self, name):
        self.signup(name)
        return self.login(name)


class Client:
    def __init__(self, service, headers=None):
        self.service, self.headers = service, headers

    def call(self, request, status=200, **content):
        """Send "METHOD /path", assert the status, and return the decoded body."""
        method, path = request.split(" ", 1)
        url = self.service.url(path)
        response = self.service.http.request(method, url, headers=self.headers, **content)
        assert response.status_code == status, (request, response.text)
        is_json = response.headers.get("Content-Type") == "application/json"
        return response.json() if is_json and response.content else response.content

    def create(self, path, status=201, **fields):
        """Create a resource and return its path."""
        created = self.call(f"POST {path}", status, json=fields)
        return f"{path}/{created['id']}"

    def invite(self, org, name, role, status=204):
        self.call(
            f"POST {org}/members", status, json={"email": f"{name}@example.com", "role": role}
        )

    def order(self, org, seats):
        return self.create(f"{org}/upgrades", 202, seats=seats).removeprefix(org)

    def wait_for(self, path, status):
        wait_until(lambda: self.call(f"GET {path}")["status"] == status, f"{path} is {status}")
