"""`soma export` writes the streamed files of real nodes, and `soma import` puts them back."""

import tracemalloc
from contextlib import contextmanager
from hashlib import sha256
from random import Random

import httpx
import pytest

from somac.data.export.backup_rows import BackupRows
from tests.backends.postgres.shop_nodes import counted
from tests.support.commands import soma_exit_code
from tests.support.nodes import ServedNode
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Proof { variants { Lost, Scanned(File) } }
cell type Contract { title: String, pages: List<File>, proof: Proof }
cell Contracts {
    memory {
        scans: Map<Int, File> [persistent]
        contracts: Map<(Int, String), Contract> [persistent]
    }
    on upload(id: Int, scan: File [max_size("40MB")]) [PUT "/{id}", max_body("50MiB")] {
        scans.set(id, scan)
        contracts.set((id, "a"), { title: "Lease", pages: [scan], proof: Scanned(scan) })
    }
    on scan(id: Int) [GET "/{id}"] { send_file(scans[id] ?? fail(404, "no")) }
    on page(id: Int) [GET "/{id}/page"] {
        send_file(first(contracts[(id, "a")]?.pages ?? []) ?? fail(404, "no"))
    }
    on remove(id: Int) [DELETE "/{id}"] { scans.delete(id)  contracts.delete((id, "a")) }
}
"""
SCALE = "scale { replicas: 3, consistency: strong }"
CONTENTS = {1: Random(1).randbytes(700_000), 2: b"", 3: b"small"}
DIGESTS = {key: sha256(content).hexdigest() for key, content in CONTENTS.items()}


@contextmanager
def serving(folder, *options, source=PROGRAM, url=""):
    """Yield a client of a node that has the files, and the node's address for commands."""
    (program := folder / "app.cell").write_text(source)
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    with (
        ServedNode(folder, "a", url, "-p", str(free_port()), *options, program=program) as node,
        httpx.Client(
            base_url=f"http://{node.wait_ready().address}", timeout=120, trust_env=False
        ) as api,
    ):
        for key, content in CONTENTS.items():
            api.put(f"/{key}", content=content).raise_for_status()
        yield api, node.address


def contents(api, path=""):
    return {key: api.get(f"/{key}{path}").content for key in CONTENTS}


@pytest.mark.parametrize("backend", ["embedded", "raft", "postgres"])
def test_deleted_files_come_back_from_every_format(backend, request, tmp_path, capsys):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    source = PROGRAM if backend == "embedded" else SCALE + PROGRAM
    database = ["--database", url] if url else []
    with serving(tmp_path, source=source, url=url) as (api, address):
        for form in ("sqlite", "jsonl", "csv"):
            output = tmp_path / f"monday.{form}"
            assert (
                soma_exit_code("export", *(database or [address]), "--format", form, "-o", output)
                == 0
            )
            folder = output / "files" if form == "csv" else tmp_path / f"{output.name}.files"
            assert {key: (folder / name).read_bytes() for key, name in DIGESTS.items()} == CONTENTS
            api.delete("/1")
            api.delete("/2")
            (folder / DIGESTS[3]).write_bytes(b"other")  # the file of a stored row is not sent
            assert soma_exit_code("import", address, output, *database) == 0
            assert "imported 4 rows (2 already stored, 0 rejected)" in capsys.readouterr().out
            assert contents(api) == contents(api, "/page") == CONTENTS
        backup = tmp_path / "monday.json"
        assert soma_exit_code("backup", *(database or [address]), "-o", backup) == 0
        api.delete("/1")
        for slot in ("scans", "contracts"):
            options = "--into", slot, "--program", tmp_path / "app.cell", *database
            assert soma_exit_code("import", address, backup, *options) == 0
            assert "recovered 1 row (2 already stored" in capsys.readouterr().out
        assert contents(api) == contents(api, "/page") == CONTENTS


def test_a_missing_or_damaged_file_stores_no_row(tmp_path, capsys):
    output, folder = tmp_path / "monday.jsonl", tmp_path / "elsewhere"
    with serving(tmp_path) as (api, address):
        assert soma_exit_code("export", address, "-o", output, "--file-dir", folder) == 0
        api.delete("/3")
        assert soma_exit_code("import", address, output) == 1
        assert "is missing (see --file-dir)" in capsys.readouterr().err
        command = ["import", address, output, "--file-dir", folder]
        assert soma_exit_code(*command, "--dry-run", "--program", tmp_path / "app.cell") == 0
        (folder / DIGESTS[3]).write_bytes(b"other")
        assert soma_exit_code(*command) == 1
        assert "is damaged" in capsys.readouterr().err
        assert api.get("/3").status_code == 404

        (folder / DIGESTS[3]).write_bytes(CONTENTS[3])
        output.write_text(output.read_text().replace('"Lease"', '"Edited"'))
        assert soma_exit_code(*command, "--existing", "replace") == 0
        assert contents(api, "/page") == CONTENTS


def test_rows_without_files_are_not_searched_for_them(tmp_path, monkeypatch):
    with serving(tmp_path) as (api, address):
        for key in CONTENTS:
            api.delete(f"/{key}").raise_for_status()
        passes = counted(monkeypatch, BackupRows, "decode")
        assert soma_exit_code("export", address, "-o", tmp_path / "rows.jsonl") == 0
    assert len(passes) == 1


def test_encrypted_files_need_the_key(tmp_path, capsys):
    source = PROGRAM.replace("[persistent]", "[persistent, encrypted]", 1)
    key = tmp_path / "a" / ".soma_data" / "soma.key"
    with serving(tmp_path, "--data", str(key.parent), source=source) as (_, address):
        assert soma_exit_code("export", address, "-o", tmp_path / "sealed.jsonl") == 0
        assert "2 of the rows' files are not exported: pass --key-file" in capsys.readouterr().err
        assert (
            soma_exit_code("export", address, "-o", tmp_path / "open.jsonl", "--key-file", key) == 0
        )
    assert (tmp_path / "open.jsonl.files" / DIGESTS[1]).read_bytes() == CONTENTS[1]


def test_neither_command_holds_a_file_in_memory(tmp_path):
    large = Random(2).randbytes(32 * 2**20)
    with serving(tmp_path) as (api, address):
        assert (
            soma_exit_code("export", address, "-o", tmp_path / "small.db") == 0
        )  # loads the modules
        assert soma_exit_code("import", address, tmp_path / "small.db") == 0
        api.put("/1", content=large)
        tracemalloc.start()
        try:
            assert soma_exit_code("export", address, "-o", tmp_path / "large.db") == 0
            api.delete("/1")
            assert soma_exit_code("import", address, tmp_path / "large.db") == 0
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert api.get("/1").content == large
    assert peak < len(large) / 2
