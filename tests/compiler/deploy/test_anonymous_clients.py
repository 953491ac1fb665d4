"""What a client without credentials can read from a node that runs as a generated file says."""

import http.client
import json
import re
import shlex
import sys
from contextlib import ExitStack, closing

import pytest
import yaml

from somac.cli import run_command
from somart.core.http.routes import routing
from tests.support import forked
from tests.support.clusters import build
from tests.support.nodes import ServedNode
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ROW = "7 Private Lane"
PROGRAM = """scale { replicas: 1 }
cell type Order { owner: String, address: String }
cell Shop {
    memory { orders: Map<Int, Order> [persistent] }
    policy "orders are private" for o in orders { o.owner == caller.user }
    on init() {
        orders.set(1, { owner: "ann", address: "7 Private " + "Lane" })
        later mail(orders[1]?.address ?? "") [tries 1]
    }
    on mail(address: String) { fail(500, address) }
    on show(id: Int) -> Order [GET "/orders/{id}", user] { orders[id] ?? fail(404, "no order") }
}
"""
MANIFEST = '[package]\nname = "nodes"\n'
PATHS = [f"/__soma/{page}" for page in (*routing._SYSTEM_PAGES, f"{routing._ENTITY}1")]
QUERY = "?slot=Shop.orders"
BODY = json.dumps({"name": "list", "payload": "", "do": "drop", "key": ""})


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return build(PROGRAM, tmp_path_factory.mktemp("shop"), MANIFEST)


def arguments_in(folder, kind):
    """Return the options that the files give a node, with those that they suggest in comments."""
    if kind == "systemd":
        [line] = re.findall(r"^ExecStart=(.*)", (folder / "nodes.service").read_text(), re.M)
        return shlex.split(line.replace("${HOST}", "127.0.0.1"))[3:]
    [line] = re.findall(r"^ENTRYPOINT (.*)", (folder / "Dockerfile").read_text(), re.M)
    words = shlex.split(" ".join(json.loads(line)).partition("-m nodes")[2].partition('"$@"')[0])
    if kind == "compose":
        services = yaml.safe_load((folder / "compose.yaml").read_text())["services"]
        words += services["nodes"].get("command", [])
    if kind == "kubernetes":
        words += re.findall(r"^[ #]*- (--\S+)", (folder / "kubernetes.yaml").read_text(), re.M)
    return [word for word in words if "secret-file" not in word]


def fetch(host, port, method, path):
    """Return the status and the start of the body, which is enough for an endless stream."""
    with closing(http.client.HTTPConnection(host, port, timeout=30)) as connection:
        try:
            connection.request(method, path, BODY if method == "POST" else None)
        except ConnectionRefusedError:
            return 0, ""
        with connection.getresponse() as response:
            is_stream = response.headers.get_content_type() == "text/event-stream"
            return response.status, (response.read(200) if is_stream else response.read()).decode()


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
@pytest.mark.parametrize("kind", ["docker", "compose", "kubernetes", "systemd"])
def test_no_page_shows_a_stored_value(tmp_path, package, own_network, kind, backend):
    (tmp_path / "nodes.cell").write_text(PROGRAM)
    (tmp_path / "soma.toml").write_text(MANIFEST)
    options = ["--postgres"] if backend == "postgres" else []
    assert run_command(["deploy", kind, str(tmp_path / "nodes.cell"), *options]) == 0
    words = [word.replace("$(POD_NAME)", "nodes-0") for word in arguments_in(tmp_path, kind)]
    words += ["--data", str(tmp_path / "data")]
    with ExitStack() as stack:
        if options:
            words += ["--database", stack.enter_context(PostgresServer()).create_database()]
        command = [sys.executable, "-m", "nodes", *words, "--quiet"]
        node = stack.enter_context(forked.Popen(command, cwd=package))
        stack.callback(node.terminate)
        host = "127.0.0.1" if kind == "systemd" else own_network
        stopped = re.compile(r'soma_stored_calls\{state="stopped".* 1\n')
        wait_until(lambda: stopped.search(fetch(host, 9080, "GET", "/metrics")[1]), "a job fails")
        for port in (8080, 9080):
            for method in ("GET", "POST"):
                for path in PATHS:
                    status, body = fetch(host, port, method, path + QUERY)
                    assert ROW not in body, (port, method, path)
                    assert status in (200, 400, 401, 403, 404, 405), (port, method, path)
        assert fetch(host, 9080, "GET", "/orders/1")[0] == 404
        assert fetch(host, 9080, "GET", "/__soma/ready")[0] == 200


@pytest.mark.parametrize("option", ["--dashboard-everywhere", "--dashboard-behind-proxy"])
def test_only_the_option_for_a_proxy_opens_a_program_with_policies(tmp_path, option):
    (tmp_path / "nodes.cell").write_text(PROGRAM)
    (tmp_path / "soma.toml").write_text(MANIFEST)
    with ServedNode(tmp_path, "n1", None, option, program=tmp_path / "nodes.cell") as node:
        node.wait_ready()
        remote = {"X-Forwarded-For": "203.0.113.9"}
        status, body, _ = node.request("GET", "/__soma/entity/1", headers=remote)
        is_open = option == "--dashboard-behind-proxy"
        assert (status, ROW in str(body)) == ((200, True) if is_open else (403, False))
        assert ("use --dashboard-behind-proxy" in node.log) != is_open
        assert node.request("GET", "/__soma/metrics", headers=remote)[0] == 200
        assert node.request("POST", "/__soma/act", {"do": "drop"}, remote)[0] == 401
