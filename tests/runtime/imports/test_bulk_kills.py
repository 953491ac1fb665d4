"""A bulk load whose importer or node is killed serves no row, and resumes."""

import sys

import pytest

from tests.support import forked
from tests.support.nodes import ServedNode

SHOP = """cell type User { id: Int, email: String, partner: Int }
cell Shop {
    memory { users: Map<Int, User> [persistent, unique(email), references(partner -> users)] }
    on size() [POST "/size"] { users.len }
    on add(email: String) [POST "/add"] {
        let id = next_id()
        users.set(id, { id: id, email: email, partner: 1 })
        id
    }
}"""
WITH_SMALL_STEPS = """
from somart.core.base import limits
limits.BULK_STEP_SECONDS, limits.BULK_PAGE_ROWS, limits.IMPORT_BATCH_BYTES = 0, 400, 20_000
from somac.cli import main
main()
"""
KILLED_AT = """
import os, sys
from somac.data.bulk_load import BulkLoad
phase, send = sys.argv.pop(1), BulkLoad._send
def send_or_die(load, request):
    if phase in load.progress:
        os.kill(os.getpid(), 9)
    return send(load, request)
BulkLoad._send = send_or_die
"""
ROWS = 1500


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_kills_while_staging_and_publishing(backend, tmp_path, request):
    url = request.getfixturevalue("database_url") if backend == "postgres" else None
    (tmp_path / "app.cell").write_text(SHOP)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    ring = "".join(f"{n},user{n},{n % ROWS + 1}\n" for n in range(1, ROWS + 1))
    (tmp_path / "users.csv").write_text(f"id,email,partner\n{ring}9000,user7,1\n")
    serve = ["-c", WITH_SMALL_STEPS, "serve", str(tmp_path / "app.cell")]

    def load(node, killed_at):
        address = node.address if url else node.bus
        words = ["import", address, str(tmp_path / "users.csv")]
        words += ["--database", url] if url else []
        command = [sys.executable, "-c", KILLED_AT + WITH_SMALL_STEPS, killed_at, *words]
        return forked.run(command, capture_output=True, text=True, cwd=node.directory, timeout=120)

    with ServedNode(tmp_path, "node", url, command=serve) as node:
        # After two pages. PostgreSQL stores each row together with its two index entries.
        for phase in ("rows staged", "storing: 2,400" if url else "storing: 800"):
            killed = load(node.wait_ready(), phase)
            assert killed.returncode == -9, killed.stderr
            assert node.call("size") == 0
    with ServedNode(tmp_path, "node", url, command=serve) as node:
        assert node.wait_ready().call("size") == 0
        resumed = load(node, "never")
        assert "resuming: 1,501 rows were staged already" in resumed.stderr
        assert "unique(email)" in resumed.stderr
        assert "imported 1,500 rows (0 already stored, 1 rejected)" in resumed.stdout
        assert node.call("size") == ROWS
        assert node.call("add", email="new") > 9000
    assert not [*tmp_path.rglob("soma.import-*")]
