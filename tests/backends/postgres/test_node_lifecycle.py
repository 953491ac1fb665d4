"""Real nodes on PostgreSQL that start, fail to start, hand over, die and lose their database."""

import os
import sys
import tomllib
from itertools import pairwise

import pytest

from somac.cli import run_command
from tests.support.nodes import STOREFRONT, ServedNode
from tests.support.ports import free_port
from tests.support.postgres import PASSWORD, PostgresServer, url_of
from tests.support.programs import build_package
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

METRONOME = """cell Metronome {
    scale { replicas: 2 }
    memory { runs: Map<String, Int> [persistent] }
    after 10ms { runs.set("started", (runs.get("started") ?? 0) + 1) }
    every 250ms { runs.set("ticks", (runs.get("ticks") ?? 0) + 1) }
    on count(name: String) { runs.get(name) ?? 0 }
    on enqueue(name: String) { later _work(name) }
    on _work(name: String) { runs.set(name, (runs.get(name) ?? 0) + 1) }
}
"""
TICKS = """select
    (select convert_from(value, 'UTF8')::json ->> 0 from soma.rows where key like 'served%every%'),
    (select convert_from(value, 'UTF8') from soma.rows where key = 'ticks')"""


@pytest.fixture
def metronome(tmp_path):
    path = tmp_path / "metronome.cell"
    path.write_text(METRONOME)
    return path


def runs_job(node, name):
    node.call("enqueue", name=name)
    wait_until(lambda: node.call("count", name=name) == 1, f"the job {name} has run")


def test_timers_and_jobs_survive_a_handover_a_kill_and_a_restart(
    tmp_path, metronome, postgres_server, database_url
):
    samples = []

    def sample(node):
        ticks = node.call("count", name="ticks")
        wait_until(lambda: node.call("count", name="ticks") > ticks, "the timer runs")
        ((due, count),) = postgres_server.execute(TICKS, database_url.rpartition("/")[2])
        samples.append((int(due), int(count)))

    def start(name):
        return ServedNode(tmp_path, name, database_url, program=metronome)

    with start("a") as a:
        sample(a.wait_ready())
        with start("b") as b:
            assert b.wait_ready().leader() == "a"
            with start("c") as c:
                c.wait_ready()
                assert a.stop() == 0
                runs_job(c, "after the handover")
                wait_until(lambda: c.leader() == "b", "the oldest node leads")
                sample(c)
                b.kill()
                runs_job(c, "after the kill")
                sample(c)
                assert [one["id"] for one in c.get("/__soma/cluster")["members"]] == ["c"]
                assert c.call("count", name="started") == 1
                assert c.stop() == 0
    with start("d") as d:
        wait_until(
            lambda: d.wait_ready().call("count", name="started") == 2, "`after` has run again"
        )
        sample(d)
    for (due, count), (later_due, later_count) in pairwise(samples):
        assert later_due - due == 250 * (later_count - count)


def test_a_node_is_unready_but_observable_while_its_database_is_down(tmp_path):
    with PostgresServer() as server, ServedNode(tmp_path, "a", server.create_database()) as node:
        node.wait_ready().call("place", id="kept", amount=1)
        server.stop()
        wait_until(lambda: node.request("GET", "/__soma/ready")[0] == 503, "the node is unready")
        assert node.get("/__soma/health") == {"status": "ok"}
        assert "soma_ready 0" in node.get("/__soma/metrics")
        assert "is unavailable" in node.get("/__soma/state")["verdict"]["text"]
        assert node.as_operator("GET", "/__soma/entity/kept")[0] == 503
        assert node.leader() is None
        assert run_command(["cluster", "status", node.address, "--database", closed_url()]) == 0
        server.start()
        node.wait_ready().call("ship", id="kept")
        wait_until(lambda: node.call("count", name="shipped kept") == 1, "jobs run again")
        wait_until(lambda: node.call("count", name="started") == 1, "`after` has run once")
        assert node.stop() == 0
        assert PASSWORD not in node.log


def test_a_built_package_serves_and_shares_its_data_with_python_and_asgi(tmp_path, database_url):
    dist = tmp_path / "a"
    build_package(STOREFRONT, dist)
    project = tomllib.loads((dist / "pyproject.toml").read_text())["project"]
    assert "psycopg" in project["optional-dependencies"]["postgres"][0]
    assert "psycopg" not in "".join(project["dependencies"])
    with ServedNode(tmp_path, "a", database_url, command=["-m", "storefront"]) as node:
        node.wait_ready().call("place", id="served", amount=1)
        cookie = node.request("POST", "/login", {"name": "ann"})[2]["Set-Cookie"].partition(";")[0]
        script = f"""
import storefront
from starlette.testclient import TestClient

with storefront.open_app() as app:
    print(app.Storefront.status("served"))
    app.Storefront.place("embedded", 2)
with storefront.open_app(None) as app:
    print(app.Storefront.status("served"))
with TestClient(storefront.asgi) as client:
    print(client.get("/me", headers={{"Cookie": {cookie!r}}}).text)
    print(client.post("/pay", json={{"id": "embedded"}}).status_code)
"""
        printed = node.run_beside("-W", "ignore", "-c", script).splitlines()
        assert printed == ["unpaid", "new", '{"result": "ann"}', "200"]
        assert node.call("status", id="embedded") == "paid"
    assert not (dist / ".soma_data").exists()


def test_a_node_links_to_another_program(tmp_path, database_url):
    (tmp_path / "ledger.cell").write_text("""cell Ledger {
        memory { seen: Map<String, Int> }
        on sold(item: String) { seen.set(item, 1) }
        on count() { seen.len }
    }""")
    with ServedNode(tmp_path, "ledger", "", program=tmp_path / "ledger.cell") as ledger:
        bus = ledger.wait_ready().bus
        project = tmp_path / "till"
        project.mkdir()
        (project / "soma.toml").write_text(f'[peers]\nledger = "{bus}"\n')
        (project / "till.cell").write_text('cell Till { on sell() { emit sold("pen") } }')
        with ServedNode(tmp_path, "till", database_url, program=project / "till.cell") as till:
            till.wait_ready()
            wait_until(lambda: [till.call("sell"), ledger.call("count")][1], "the signal arrives")
            assert till.stop() == 0


def test_a_watched_server_gets_the_url_in_its_environment(metronome, monkeypatch):
    started, url = [], closed_url()
    monkeypatch.setenv("_SOMA_DATABASE_OPTION", "")
    monkeypatch.setattr(
        "somac.cli.run_commands.serve.serve_watching",
        lambda _, words, *__: started.append(words) or 0,
    )
    assert run_command(["serve", str(metronome), "--watch", "--database", url]) == 0
    assert (started, os.environ["_SOMA_DATABASE_OPTION"]) == ([[str(metronome)]], url)


# --- errors at the start --------------------------------------------------------------------------


@pytest.fixture
def serve(tmp_path, monkeypatch, capfd):
    """Run `soma serve` on a source that does not start. Return its exit code and its errors."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SOMA_DATABASE_URL", raising=False)

    def run(source, *options):
        (tmp_path / "app.cell").write_text(source)
        try:
            code = run_command(["serve", "app.cell", "-p", "0", *options])
        except SystemExit as leaving:
            code = leaving.code
        errors = capfd.readouterr().err
        assert PASSWORD not in errors
        assert not (tmp_path / ".soma_data").exists()
        return code, errors

    return run


def closed_url():
    return url_of("nothing", free_port())


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--workers", "2"], "--workers needs --database"),
        (["--key-file", "k"], "--key-file needs --database"),
        (["--database", ""], "must look like postgresql://"),
        (["--database", f"mysql://a:{PASSWORD}@b/c"], "must look like postgresql://"),
        (["--database", closed_url(), "--join", "a:1"], "--join cannot be combined"),
    ],
    ids=["workers", "key", "empty", "scheme", "join"],
)
def test_contradictory_options_are_usage_errors(serve, options, message):
    code, errors = serve(METRONOME, *options)
    assert code == 2
    assert message in errors


@pytest.mark.parametrize(
    ("cell", "message"),
    [
        ("state door { initial: shut  shut -> open }", "state machine 'door' of cell 'Side'"),
        ("on go() { later went() }  on went() { 1 }", "job queue of cell 'Side'"),
    ],
)
def test_durable_data_that_would_stay_on_a_node_is_rejected(serve, cell, message):
    side = f"cell Side {{ memory {{ seen: Map<String, Int> [local] }}  {cell} }}"
    code, errors = serve(METRONOME + side, "--database", closed_url())
    assert code == 1
    assert message in errors
    assert "share it with `scale { replicas: 2 }`" in errors


def test_an_unreachable_database_is_a_startup_error(serve):
    code, errors = serve(METRONOME, "--database", closed_url())
    assert code == 1
    assert "error: the database postgresql://127.0.0.1:" in errors


def test_a_missing_driver_names_the_extra(serve, monkeypatch):
    monkeypatch.setitem(sys.modules, "psycopg", None)
    code, errors = serve(METRONOME, "--database", closed_url())
    assert code == 1
    assert "pip install 'soma-lang[postgres]'" in errors


def test_local_slots_stay_in_the_data_directory(tmp_path, database_url):
    program = tmp_path / "app.cell"
    program.write_text("""cell Notes {
        memory { notes: Map<String, Int> [persistent, local] }
        on add() { notes.set("n{notes.len}", 1)  notes.len }
    }""")
    for expected in (1, 2):
        with ServedNode(tmp_path, "a", database_url, program=program) as node:
            assert node.wait_ready().call("add") == expected
    assert (tmp_path / "a" / ".soma_data" / "soma.db").exists()


def test_soma_run_calls_a_handler_beside_a_node(tmp_path, database_url, monkeypatch, capfd):
    program = tmp_path / "notes.cell"
    program.write_text("""cell Notes [public] {
        memory { notes: Map<String, String> [persistent] }
        scale { replicas: 1 }
        policy "own" for owner in notes { owner == caller.user }
        on add(name: String) { notes.set(name, name)  notes.keys }
        on size() [bypass_policies] { notes.len }
    }""")
    (tmp_path / "soma.toml").write_text("[package]\n")
    monkeypatch.chdir(tmp_path)
    run = ["run", str(program), "--database", database_url, "add"]
    assert run_command([*run, "bob"]) == 0
    with ServedNode(tmp_path, "a", database_url, program=program) as node:
        assert node.wait_ready().call("size") == 1
        codes = [run_command([*run, name, "--user", "ann"]) for name in ("ann", "eve")]
        assert (codes, node.call("size")) == ([0, 1], 2)
        assert capfd.readouterr().out == '["bob"]\n["ann"]\n'
    assert run_command([*run, "eve", "--fresh"]) == 2
    assert not (tmp_path / ".soma_data").exists()


def test_soma_run_reports_an_unreachable_database(metronome, capfd):
    assert run_command(["run", str(metronome), "--database", closed_url(), "count", "ticks"]) == 1
    errors = capfd.readouterr().err
    assert "error" in errors
    assert PASSWORD not in errors
