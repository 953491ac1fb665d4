"""`soma purge`, `soma eval` and `soma export` on PostgreSQL."""

import json

import pytest

from somac.cli import run_command
from tests.backends.cluster.people_program import ERASED, KEPT, people
from tests.support.nodes import ServedNode
from tests.support.postgres import database_name
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def node(tmp_path, database_url):
    program = tmp_path / "people.cell"
    program.write_text(people("replicas: 2, consistency: strong"))
    with ServedNode(tmp_path, "a", database_url, program=program) as started:
        started.wait_ready()
        for name in (ERASED, KEPT):
            headers = {"Idempotency-Key": str(len(name))}
            assert started.request("POST", "/join", {"id": name}, headers)[0] == 200
            wait_until(lambda name=name: started.call("greeted", id=name) == "done", "it has run")
        yield started


def test_a_purge_leaves_deleted_data_in_no_table_file(
    node, database_url, postgres_server, tmp_path, monkeypatch
):
    monkeypatch.delenv("SOMA_DATABASE_URL", raising=False)
    assert node.call("erase", id=ERASED) is True
    assert run_command(["purge", node.address]) == 1
    assert run_command(["purge", node.address, "--database", database_url]) == 0
    postgres_server.execute("checkpoint")
    files = postgres_server.execute(
        "select pg_read_binary_file(pg_relation_filepath(oid)) from pg_class "
        "where relnamespace = 'soma'::regnamespace and relkind in ('r', 'i')",
        database_name(database_url),
    )
    assert run_command(["backup", "--database", database_url, "-o", str(tmp_path / "b")]) == 0
    for content in (b"".join(file for (file,) in files), (tmp_path / "b").read_bytes()):
        assert KEPT.encode() in content
        assert ERASED.encode() not in content


def test_eval_must_be_signed_and_export_shows_its_write(node, database_url, tmp_path, capsys):
    code = f'users.delete("{ERASED}")\nforget("{ERASED}")\nusers.keys'
    assert node.request("POST", "/__soma/command", {"name": "eval"})[0] == 403
    assert run_command(["eval", node.address, "--write", code, "--database", database_url]) == 0
    assert capsys.readouterr().out == f'["{KEPT}"]\n'
    output = tmp_path / "all.jsonl"
    assert run_command(["export", "--database", database_url, "-o", str(output)]) == 0
    rows = [json.loads(line) for line in output.read_text().splitlines()]
    assert [row["key"] for row in rows if row["table"] == "People.users"] == [KEPT]
    assert [row["id"] for row in rows if row["table"] == "People.account.history"] == [KEPT]
