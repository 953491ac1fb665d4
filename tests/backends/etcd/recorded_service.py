"""A service that ran on etcd with Soma 0.8.0, on three nodes.

`recording/` has its program and, for each variant, the responses that it gave and an archive with
its keys in etcd and its data directories. To record it again:

    python -m tests.backends.etcd.recorded_service /path/to/0.8.0/bin/soma
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path

from somart.core.base.dashboard_token import TOKEN_HEADER, TOKEN_VARIABLE
from tests.backends.etcd.etcd_server import EtcdServer
from tests.support.nodes import Node
from tests.support.waiting import wait_until

RECORDING = Path(__file__).with_name("recording")
NODES = ("n1", "n2", "n3")
_TOKEN = "the-token-of-the-recorded-dashboard"
ENVIRONMENT = {"SESSION_SECRET": "it protects nothing but this recording", TOKEN_VARIABLE: _TOKEN}
OPERATOR = {TOKEN_HEADER: _TOKEN}
ORDER = {"customer": "ann", "code": "A1", "total": "19.90", "day": "2027-01-04"}

VARIANTS = {
    "files": {", encrypted": ""},
    "encrypted": {', max_body("10MiB")': "", "File": "Bytes", "send_file(": "("},
}
"""Edits of the program. On etcd, one program could not have streamed files and encrypted slots."""

FILE = b"".join(b"line %d\n" % (number % 100) for number in range(100_000))
_SHARED = ("/stored", "/customers/ann", "/audit", "/reviews/r1", "/payments/1")


class _ReleasedNode(Node):
    def launch(self, command, **options):
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, **options)


def write_program(variant, folder):
    source = (RECORDING / "shop.cell").read_text("utf-8")
    for old, new in VARIANTS[variant].items():
        source = source.replace(old, new)
    (folder / "shop.cell").write_text(source, "utf-8")
    shutil.copy(RECORDING / "soma.toml", folder)


def post(node, path, body=None, headers=None):
    """Return the response to a POST that must succeed."""
    response = node.request("POST", path, body, headers)
    assert response.status in (200, 204), (path, response.status, response.body)
    return response


def observed(node, cookies):
    """Return what a node shows of the data that all nodes share, and that time does not change."""
    values = {path: node.get(path) for path in _SHARED}
    values["file"] = sha256(node.exchange("GET", "/files/big").body).hexdigest()
    entities = node.request("GET", "/__soma/entity/1", headers=OPERATOR).body["found"]
    values["history"] = [entity["history"] for entity in entities if "history" in entity]
    values["sessions"] = {
        name: node.request("GET", "/me", headers={"Cookie": cookie}).status
        for name, cookie in cookies.items()
    }
    values["repeated"] = post(node, "/orders", ORDER, {"Idempotency-Key": "first"}).body
    return values


def _write(nodes):
    """Store the data through all nodes. Return the cookies, and the ids of each counter."""
    first = nodes[0]
    orders = [post(first, "/orders", ORDER, {"Idempotency-Key": "first"}).body["result"]]
    pages = []
    for number in range(2, 14):
        node = nodes[number % 3]
        order = {**ORDER, "code": f"A{number}", "total": f"{number}.50"}
        orders.append(post(node, "/orders", order).body["result"])
        pages.append(post(node, f"/pages/p{number}").body["result"])
        post(nodes[-number % 3], "/journal", {"text": f"note {number}"})
    assert first.request("DELETE", "/pages/p2").status == 200
    assert first.exchange("PUT", "/files/big", FILE).status in (200, 204)
    for node in nodes:
        post(node, "/draft", {"text": f"draft of {node.name}"})
    cookies = {
        name: post(first, f"/login/{name}").headers["Set-Cookie"].partition(";")[0]
        for name in ("ann", "bob")
    }
    for path in ("/payments/1", "/ban/bob", "/reviews/r1", "/fill"):
        post(first, path)
    return cookies, {"orders": orders, "pages": pages}


def _run_service(soma, folder, etcd):
    """Run the service until it has its data, and return the expected values."""
    environment = os.environ | ENVIRONMENT | {"SOMA_ETCD_ENDPOINTS": etcd.url}
    with ExitStack() as stack:
        nodes = []
        for name in NODES:
            command = [soma, "serve", "shop.cell", "-p", "0", "--data", name, "--node-id", name]
            command += ["--join", nodes[0].bus] if nodes else []
            node = stack.enter_context(_ReleasedNode(command, name, cwd=folder, env=environment))
            nodes.append(node.wait_ready())
        first = nodes[0]
        cookies, ids = _write(nodes)
        wait_until(lambda: all(node.get("/audit")["hits"] == 12 for node in nodes), "all hits")
        wait_until(lambda: first.get("/ticks")["result"] > 2, "the timers have run")
        wait_until(lambda: any("not repaired" in node.log for node in nodes), "the job is dead")
        expected = {"cookies": cookies, "ids": ids, "shared": observed(first, cookies)}
        expected["local"] = {node.name: [node.get("/draft"), node.get("/visits")] for node in nodes}
        expected["ticks"] = first.get("/ticks")["result"]
        assert first.get("/payments/2") == {"result": "unpaid"}, "the timeouts are pending"
        assert [node.stop() for node in nodes] == [0, 0, 0]
    return expected


def _anonymous(member):
    member.uname = member.gname = ""
    return member


def record(soma, variant):
    with tempfile.TemporaryDirectory() as work:
        folder = Path(work)
        write_program(variant, folder)
        with EtcdServer(folder) as etcd:
            expected = _run_service(soma, folder, etcd)
            (folder / "etcd.json").write_text(json.dumps(etcd.pairs(), indent=0))
        with tarfile.open(RECORDING / f"{variant}.tar.xz", "w:xz") as archive:
            for name in ("etcd.json", *NODES):
                archive.add(folder / name, name, filter=_anonymous)
    (RECORDING / f"{variant}.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    for name in VARIANTS:
        record(sys.argv[1], name)
