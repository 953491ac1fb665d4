"""`soma import` through one node, while another holds a block of ids."""

from contextlib import ExitStack

import pytest

from somac.cli import run_command
from somart.operator_commands import bus_client
from tests.backends.postgres.shop_nodes import counted
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.postgres import PASSWORD

pytestmark = pytest.mark.slow

SOURCE = """
cell type User { name: String }
cell Shop {
    memory { users: Map<Int, User> [persistent, unique(name)] }
    scale { replicas: 3, SHARD consistency: strong }
    state account { initial: new  new -> open }
    on add(name: String) [POST "/add"] { let id = next_id()  users.set(id, { name })  id }
    on look() [POST "/look"] { [users.len, get_status(700)] }
}"""


@pytest.mark.parametrize("databases", [0, pytest.param(1, marks=pytest.mark.soak), 3])
def test_rows_states_and_ids_reach_every_node(databases, request, tmp_path, capsys):
    urls = " ".join(request.getfixturevalue("shard_urls")[:databases] if databases else ())
    program, file = tmp_path / "app.cell", tmp_path / "users.csv"
    program.write_text(SOURCE.replace("SHARD", "shard: users," if databases > 1 else ""))
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    rows = "".join(f"{n},user {n},open\n" for n in range(100, 701))
    file.write_text(f"id,name,status\n{rows}5000,user 100,open\n")
    with ExitStack() as stack:
        nodes, target = [], []
        for name in "ab":
            join = ["--join", *target] if target and not urls else []
            nodes.append(
                stack.enter_context(ServedNode(tmp_path, name, urls, *join, program=program))
            )
            nodes[-1].wait_ready()
            target = [nodes[-1].address, "--database", urls] if urls else [nodes[-1].bus]
        assert all(nodes[0].call("add", name=f"early {n}") < 100 for n in range(4))
        words = ["import", target[0], str(file), "--state", "status", *target[1:]]
        for more, seen in (
            (["--dry-run", "--program", str(program)], [4, "new"]),
            ([], [605, "open"]),
        ):
            assert run_command([*words, *more]) == 1
            out, err = capsys.readouterr()
            assert "601 rows (0 already stored, 1 rejected)" in out, err
            assert "users.csv line 603: unique(name)" in err
            assert nodes[0].call("look") == seen
        assert all(node.call("add", name=node.name) > 5000 for node in nodes)
        if urls:
            unsigned = {"name": "import", "payload": '{"step": "begin"}'}
            assert nodes[0].request("POST", "/__soma/command", unsigned)[0] == 403
            assert run_command(words[:3]) == 1
            cause, outcome = capsys.readouterr().err.splitlines()
            assert "--database URL" in cause
            assert outcome == "error: the import is incomplete"


def test_an_import_finds_out_only_once_how_to_reach_its_node(database_url, tmp_path, monkeypatch):
    program, file = tmp_path / "app.cell", tmp_path / "users.csv"
    program.write_text(SOURCE.replace("SHARD", ""))
    file.write_text("id,name\n" + "".join(f"{n},user {n}\n" for n in range(1, 701)))
    with ServedNode(tmp_path, "a", database_url, program=program) as node:
        node.wait_ready()
        probes = counted(monkeypatch, bus_client, "takes_http_commands")
        assert run_command(["import", node.address, str(file), "--database", database_url]) == 0
        assert probes == [True]
        assert node.call("look")[0] == 700


@pytest.mark.parametrize("is_dry_run", [False, True])
def test_an_import_uses_the_database_of_the_environment(
    is_dry_run, database_url, tmp_path, monkeypatch, capsys
):
    (tmp_path / "main.cell").write_text(SOURCE.replace("SHARD", ""))
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "users.csv").write_text("id,name\n1,ann\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_DATABASE_URL", database_url)
    assert run_command(["import", ".", "users.csv", "--database", database_url]) == 0
    target = [".", "--dry-run"] if is_dry_run else ["."]
    assert run_command(["import", *target, "users.csv", "--existing", "keep"]) == 0
    printed = capsys.readouterr()
    assert "1 already stored" in printed.out
    assert PASSWORD not in printed.err
    # An address names a store of its own, so the variable does not replace a node that is down.
    assert run_command(["import", f"127.0.0.1:{free_port()}", "users.csv", "--dry-run"]) == 1
