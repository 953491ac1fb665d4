"""A law: each kind of migration keeps a streamed file in its chunks, and frees them later."""

import hashlib
import json

import pytest

from somac.cli import run_command
from somart.core.values.file_references import ID_PREFIX
from tests.runtime.http.drive_nodes import SMALL
from tests.runtime.http.file_versions import failed_start, project, start
from tests.support.waiting import wait_until

__all__ = ["project"]  # fixtures


pytestmark = pytest.mark.slow

CHUNKS = 9
MD5 = hashlib.md5(SMALL).hexdigest()
DRIVE = """cell type Doc { folder: Int, file: File, memo: String? }
cell Drive {
    memory {
        folders: Map<Int, Bool> [persistent]
        docs: Map<String, Doc> [persistent, references(folder -> folders, cascade)]
    }
    on put(file: File) [PUT "/doc", max_body("2MiB")] {
        folders.set(1, true)
        docs.set("a", { folder: 1, file, memo: () })
    }
    on _doc() -> Doc { first(docs.values) ?? fail(404, "no document") }
    on get() [GET "/doc"] { send_file(_doc().file) }
    on remove() [DELETE "/doc"] { folders.delete(1) }
}"""
REKEYED = DRIVE.replace(
    "on put",
    "migrate 1 { convert keys docs(id: String, doc: Doc) { md5(doc.file.content) } }\non put",
)
NEXT_VERSIONS = {
    "written by soma migrate": DRIVE.replace(", memo: String?", "").replace(", memo: ()", ""),
    "tried on a copy for a rule and for init": REKEYED.replace(
        "on put", f'on init() {{ require md5(_doc().file.content) == "{MD5}" else "lost" }}\non put'
    ),
}


@pytest.mark.parametrize(
    ("change", "backend"),
    [
        *((change, "embedded") for change in NEXT_VERSIONS),
        ("tried on a copy for a rule and for init", "postgres"),
    ],
)
def test_a_migration_keeps_a_file_in_its_chunks(change, backend, tmp_path, request, monkeypatch):
    monkeypatch.setenv("SOMA_COMPLETE_AFTER", "1")
    url = request.getfixturevalue("database_url") if backend == "postgres" else None
    with start(tmp_path, DRIVE, url) as node:
        node.wait_ready().put("/doc", SMALL)
        node.stop()
    (tmp_path / "next.cell").write_text(NEXT_VERSIONS[change])
    assert run_command(["migrate", "--write", "node.cell", "next.cell"]) == 0
    with start(tmp_path, (tmp_path / "next.cell").read_text(), url) as node:
        node.wait_for_log("migration 1 of Drive: done")
        node.source = url or node.bus
        node.wait_ready().purge()
        assert node.file_rows() == (CHUNKS, 2)
        assert node.send("GET", "/doc")[1] == SMALL
        assert node.send("DELETE", "/doc")[0] == 200
        node.wait_for_chunks(0)


def test_stored_files_keep_their_slot_from_becoming_versioned(tmp_path):
    with start(tmp_path, DRIVE) as node:
        node.wait_ready().put("/doc", SMALL)
    output = failed_start(tmp_path, DRIVE.replace("persistent, ref", "persistent, versioned, ref"))
    assert "it could not change rows with streamed files (1 row)" in output


def test_a_conversion_into_a_versioned_slot_fails_before_it_starts(tmp_path):
    moving = DRIVE.replace(
        "memory {", "memory { files: Map<String, File> [persistent, versioned]\n"
    )
    step = "migrate 1 { convert docs(doc: Doc) into files { doc.file } }"
    with start(tmp_path, DRIVE) as node:
        node.wait_ready().put("/doc", SMALL)
    with start(tmp_path, moving.replace("on put", f"{step}\non put")) as node:
        node.wait_for_log("error: .* row \"a\" of slot 'docs': cannot store a streamed file")
    with start(tmp_path, DRIVE) as node:
        assert node.wait_ready().send("GET", "/doc")[1] == SMALL


def test_a_trial_of_init_cannot_put_a_file_into_a_list(tmp_path):
    listing = REKEYED.replace("memory {", "memory { files: List<File> [persistent]\n")
    hook = "on init() { files.append(_doc().file) }"
    with start(tmp_path, DRIVE) as node:
        node.wait_ready().put("/doc", SMALL)
    output = failed_start(tmp_path, listing.replace("on put", f"{hook}\non put"))
    assert "the previous version still works" in output


def test_files_are_noticed_in_a_record_that_has_replaced_file(tmp_path):
    blob = "cell type Blob { name: String, content_type: String, content: Bytes }\n"
    retyped = blob + DRIVE.replace("file: File,", "file: Blob,").replace(
        "1, file }", "1, file: { ...file } }"
    )
    with start(tmp_path, DRIVE) as node:
        node.wait_ready().put("/doc", SMALL)
    with start(tmp_path, retyped) as node:
        node.wait_ready()
    plain = retyped.replace(', max_body("2MiB")', "").replace("send_file(", "to_json(")
    assert "would lose streamed files (1 row)" in failed_start(tmp_path, plain)


def _holders(node, text=ID_PREFIX):
    """Return the tables of the rows that contain a string, by default the id of a file."""
    header, *rows, _ = map(json.loads, (path := node.backup()).read_text().splitlines())
    path.unlink()
    return [header["tables"][row[0]][0] for row in rows if text in str(row[2])]


def test_files_are_noticed_in_the_results_of_an_unfinished_all(tmp_path):
    packing = """cell Drive {
        memory { inbox: Map<String, File> [persistent] }
        on put(file: File) [PUT "/doc", max_body("2MiB")] {
            inbox.set("a", file)
            pack("p")
        }
        on take(key: String) -> File {
            let file = inbox[key] ?? fail(404, "not yet")
            inbox.delete(key)
            file
        }
        workflow pack(id: String) {
            step taking: let files = all take(key) for key in ["a", "b"] [tries forever]
            print(len(files))
        }
    }"""
    with start(tmp_path, packing) as node:
        node.wait_ready().put("/doc", b"tea")
        node.source = node.bus
        wait_until(lambda: _holders(node) == ["Drive._wf_pack__runs#runtime"], "a part has ended")
    output = failed_start(tmp_path, packing.replace(', max_body("2MiB")', ""))
    assert "an `all` in workflow 'pack' of 'Drive': a version without" in output


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_a_backup_after_a_rollback_has_the_newer_versions_data(backend, tmp_path, request):
    old = "cell Drive { memory { counts: Map<String, Int> [persistent] } on ping() { 1 } }"
    new = """cell Drive {
        memory {
            counts: Map<String, Int> [persistent]
            names: List<String> [persistent]
            docs: Map<String, File> [persistent]
        }
        on put(file: File) [PUT "/doc", max_body("2MiB")] {
            names.append("first")
            review("a", file)
        }
        on approve() [POST "/approve"] { counts.set("approved", 1) }
        on show() [GET "/show"] { [names.list, get_status("a")] }
        on get() [GET "/doc"] { send_file(docs["a"] ?? fail(404, "not yet")) }
        workflow review(id: String, file: File) {
            step waiting: until counts.has("approved")
            docs.set(id, file)
        }
    }"""
    with start(tmp_path, old) as node:
        node.wait_ready()
    with start(tmp_path, new) as node:
        node.wait_ready().put("/doc", SMALL)
    url = request.getfixturevalue("database_url") if backend == "postgres" else None
    (restored := tmp_path / "restored").mkdir()
    (restored / "soma.toml").write_text((tmp_path / "soma.toml").read_text())
    with start(tmp_path, old) as node:
        node.source = node.wait_ready().bus
        target = ("--database", url) if url else ("--data", str(restored / "data"))
        node.soma("restore", str(node.backup()), *target)
    with start(restored, new, url) as node:
        assert node.wait_ready().get("/show") == [["first"], "waiting"]
        node.source = url or node.bus
        assert _holders(node, "\twaiting\t") == ["Drive.#machine.review.#shelves"]
        node.call("approve")
        wait_until(lambda: node.send("GET", "/doc")[1] == SMALL, "the run has stored its file")
