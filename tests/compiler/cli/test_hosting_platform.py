"""`--platform`, the warnings without it, and trusted proxies from the environment."""

import httpx
import pytest

from somart.core.node.options import make_parser, options_of
from tests.support.commands import SOMA
from tests.support.nodes import Node, Server
from tests.support.ports import free_port
from tests.support.waiting import wait_until

URL = "postgres://me:hunter2@db.internal/shop"
OTHER_URL = "postgresql://db.internal/other"
SHOP = """cell Shop {
    memory { notes: Map<String, Int> [persistent] }
    on save() [PUT "/note"] { notes.set("a", 1) }
    on search() [GET "/search", rate_limit(2, "1h", ip)] { "found" }
    on show(id: String) [GET "/items/{id}", rate_limit(9, "1h", "id")] { id }
}
"""


@pytest.fixture(autouse=True)
def environment(monkeypatch):
    for name in ("PORT", "DATABASE_URL", "SOMA_DATABASE_URL", "SOMA_DATA", "SOMA_TRUSTED_PROXIES"):
        monkeypatch.delenv(name, raising=False)

    def set_variables(**variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)

    return set_variables


def parse(line):
    parser = make_parser()
    return options_of(parser, parser.parse_args(line.split()))


@pytest.mark.parametrize("url", [URL, OTHER_URL])
def test_the_platform_gives_the_port_and_the_database(environment, url):
    environment(PORT="5000", DATABASE_URL=url)
    options = parse("--platform --workers 2")
    assert (options.host, options.port, options.database.secret) == ("0.0.0.0", 5000, url)
    assert not options.port_warning


def test_explicit_options_win(environment):
    environment(PORT="none", DATABASE_URL="mysql://elsewhere")
    options = parse(f"--platform --host :: --port 81 --database {URL}")
    assert (options.host, options.port, options.database.secret) == ("::", 81, URL)
    environment(SOMA_DATABASE_URL=OTHER_URL)
    assert parse("--platform -p 81").database.secret == OTHER_URL


@pytest.mark.parametrize("data", ["/volume", ".soma_data"])
def test_a_volume_replaces_the_database(environment, data):
    environment(PORT="5000")
    assert parse(f"--platform --data {data}").database is None


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"DATABASE_URL": URL}, "needs the variable PORT"),
        ({"PORT": "tcp://10.0.0.1:80", "DATABASE_URL": URL}, "is not a port from 1 to 65535"),
        ({"PORT": "0", "DATABASE_URL": URL}, "PORT: '0' is not a port"),
        ({"PORT": "5000"}, "needs the variable DATABASE_URL"),
        ({"PORT": "5000", "SOMA_DATA": "data"}, "needs the variable DATABASE_URL"),
        ({"PORT": "5000", "DATABASE_URL": ""}, "needs the variable DATABASE_URL"),
        ({"PORT": "5000", "DATABASE_URL": "mysql://me:hunter2@db/x"}, "error: DATABASE_URL: "),
    ],
)
def test_a_missing_or_bad_variable_is_an_error(environment, capsys, variables, message):
    environment(**variables)
    with pytest.raises(SystemExit, match="2"):
        parse("--platform")
    error = capsys.readouterr().err
    assert message in error
    assert "hunter2" not in error


@pytest.mark.parametrize(("line", "warns"), [("", True), ("-p 8080", True), ("-p 5000", False)])
def test_only_an_unused_port_is_reported(environment, line, warns):
    environment(PORT="5000")
    assert ("PORT is set but ignored" in parse(line).port_warning) == warns


@pytest.mark.slow
def test_a_node_serves_on_the_platforms_port_and_database(
    cell, tmp_path, environment, database_url
):
    port = free_port()
    url = database_url.replace("postgresql://", "postgres://")
    environment(PORT=str(port), DATABASE_URL=url)
    # Tests listen only on loopback; the default of --host is tested above.
    command = [*SOMA, "serve", cell(SHOP), "--platform", "--host=127.0.0.1"]
    with Node(command, cwd=tmp_path) as node:
        node.wait_for_log("listening on")
        assert httpx.put(f"http://127.0.0.1:{port}/note", timeout=60).is_success
    assert not list(tmp_path.rglob("soma.db"))


def statuses_and_warnings(folder, source):
    """Serve the shop, and search as three clients behind a proxy on loopback."""
    server = Server([*SOMA, "serve", str(source)], folder, folder / "data")
    try:
        wait_until(lambda: httpx.get(f"{server.url}/__soma/ready").is_success, "readiness")
        item = httpx.get(f"{server.url}/items/1", headers={"X-Real-IP": "198.51.100.9"})
        assert item.is_success, "its limit needs no address"
        headers = [{"X-Forwarded-For": f"198.51.100.{number}"} for number in range(3)]
        statuses = [httpx.get(f"{server.url}/search", headers=h).status_code for h in headers]
    finally:
        server.stop()
    warnings = (line for line in server.lines if "warning: " in line)
    return statuses, [line for line in warnings if "GET /__soma/ready" not in line]  # early polls


@pytest.mark.slow
def test_a_node_warns_once_of_what_it_ignores(cell, tmp_path, environment):
    environment(PORT="5000", DATABASE_URL=URL)
    statuses, (port,) = statuses_and_warnings(tmp_path, cell(SHOP))
    assert statuses == [500, 500, 500]
    assert "PORT is set but ignored" in port


@pytest.mark.slow
def test_the_environment_names_trusted_proxies(cell, tmp_path, environment):
    environment(SOMA_TRUSTED_PROXIES="10.0.0.0/8, 127.0.0.1", DATABASE_URL=URL)
    source = cell(f"setting DATABASE_URL: String\n{SHOP}")
    assert statuses_and_warnings(tmp_path, source) == ([200, 200, 200], [])


@pytest.mark.slow
def test_an_invalid_proxy_stops_the_start(soma, cell, environment):
    environment(SOMA_TRUSTED_PROXIES="*")
    done = soma("serve", cell(SHOP), "-p", "0")
    assert done.code == 1
    assert "error: SOMA_TRUSTED_PROXIES: '*' does not appear to be" in done.err
