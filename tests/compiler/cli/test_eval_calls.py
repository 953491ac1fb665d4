"""`soma eval` calls the handlers of a running node, as the system or as a named user."""

import json
import re

import pytest

from somac.cli import run_command
from tests.support.commands import SOMA
from tests.support.nodes import Server

pytestmark = pytest.mark.slow

PROGRAM = """cell type Claims { team: String }
cell type Size { variants { Small, Large } }
cell type Note { team: String, size: Size, price: Decimal }
cell Notes {
    memory {
        notes: Map<Int, Note> [persistent]
        hashes: Map<String, String> [persistent, public]
    }
    policy "team" for n in notes { n.team == caller.claims.team }
    on put(id: Int, note: Note) [user] { notes.set(id, note) }
    on me(req: Request) [user] { req.user }
    on total() [role(admin), bypass_policies] { notes.len }
    on verify(name: String, password: String) [public] { check_password(password, hashes[name]) }
    on export() [user] { write_file("export.txt", "x") }
    on clear() [user] { each 1 id in notes.keys { notes.delete(id) } }
    on feed() [user] { ws_connect("ws://127.0.0.1:1") }
    on peer() [user] { link("127.0.0.1:1") }
    on wait() [user] { hashes.set("late", "")  sleep(3600000) }
    on _twice(n: Int = 4) -> Int { n * 2 }
}
"""
ANN = ("--user", "ann", "--claims", '{"team": "red"}')


def put(key, team):
    return f'put({key}, Note {{ team: "{team}", size: Large, price: decimal("1.50") }})'


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("notes")
    (folder / "notes.cell").write_text(PROGRAM)
    (folder / "soma.toml").write_text("[package]\n")
    server = Server([*SOMA, "serve", "notes.cell"], folder, folder / "data")
    try:
        server.folder = folder
        password = 'hashes.set("ann", hash_password("tea"))'
        code = f"{put(1, 'red')}  {put(2, 'blue')}  {password}"
        assert run_command(["eval", server.bus, "--write", code]) == 0
        yield server
    finally:
        server.kill()


@pytest.fixture
def evaluate(node, capsys):
    def run(*words):
        code = run_command(["eval", node.bus, "--json", *words])
        out, err = capsys.readouterr()
        return err if code else json.loads(out)

    return run


def test_the_system_calls_any_handler(evaluate):
    code = '[notes[1]?.size == Large, verify("ann", "tea"), [1] |> map(n => _twice(n)), _twice()]'
    assert evaluate(code) == [True, True, [2], 8]
    assert "expected Int" in evaluate('_twice(from_json("[]"))')


def test_an_extra_argument_is_counted_without_the_request(evaluate):
    for code in ("me(5)", "5 |> me()"):
        assert "me() expected 0 arguments, got 1" in evaluate(code)


def test_a_user_is_subject_to_policies_and_access_rules(evaluate, node):
    assert evaluate(*ANN, "--role", "admin", '["{me()}", notes.keys, total()]') == ["ann", [1], 2]
    assert "needs the role admin" in evaluate(*ANN, "total()")
    assert "policy" in evaluate(*ANN, "--write", put(3, "blue"))
    assert evaluate("--anonymous", "notes.keys") == []
    assert any("audit: eval by" in line and " as ann: total()" in line for line in node.lines)


def test_nothing_changes_without_write(evaluate, node):
    assert "pass --write" in evaluate(put(3, "red"))
    assert re.search("write_file.*pass --write", evaluate("export()"))
    outcomes = evaluate("[try { feed() }, try { peer() }]")
    assert ["to change nothing" in outcome["error"] for outcome in outcomes] == [True, True]
    assert "one transaction" in evaluate("--write", "clear()")
    assert evaluate("notes.keys") == [1, 2]
    assert not (node.folder / "export.txt").exists()


def test_the_time_limit_covers_handlers(evaluate):
    assert "ran for more than" in evaluate("--write", "try { wait() }")
    assert evaluate("hashes.keys") == ["ann"]
