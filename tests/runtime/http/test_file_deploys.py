"""Streamed files when the version of their program changes."""

import pytest

from somac.cli import run_command
from somart.core.model.stored_types import WireOptions
from somart.core.schema.model import to_json
from tests.runtime.http.file_versions import failed_start, failure_of, project, start
from tests.support.waiting import wait_until

__all__ = ["project"]  # fixtures


pytestmark = pytest.mark.slow

STREAMING = """cell Drive {
    memory {
        files: Map<String, File> [persistent]
        notes: Map<String, Any> [persistent]
        counts: Map<String, Int> [persistent]
    }
    on put(file: File) [PUT "/file", max_body("1MiB")] { files.set("a", file) }
    on note(file: File) [PUT "/note", max_body("1MiB")] { notes.set("a", { file }) }
    on queue(file: File) [PUT "/queue", max_body("1MiB")] {
        later measure(file) [in 1h]
        review("a", file)
    }
    on measure(file: File) { counts.set("size", len(file.content)) }
    workflow review(id: String, file: File) {
        step wait: sleep 1h
        print(file.name)
    }
}"""
PLAIN = STREAMING.replace(', max_body("1MiB")', "")
REKEYED = (
    PLAIN.replace("Map<String, File>", "Map<(Int, String), File>")
    .replace('files.set("a"', 'files.set((1, "a")')
    .replace("on put", "migrate 1 { convert keys files(id: String) { (1, id) } }\n    on put")
)


def test_a_version_that_does_not_stream_leaves_stored_files_alone(tmp_path):
    with start(tmp_path, STREAMING) as node:
        node.wait_ready().put("/file", b"tea")
        node.put("/note", b"tea")
        node.put("/queue", b"tea")
    for text in (PLAIN, REKEYED):
        output = failed_start(tmp_path, text)
        assert "slot 'files' of 'Drive': a version without" in output
        assert "slot 'notes' of 'Drive': a version without" in output
        assert "the jobs of 'Drive': a version without" in output
        assert output.count("keep `max_body`") == 4, output  # the last is the workflow's run


def test_the_plan_names_the_slots_that_may_hold_files(tmp_path, capfd):
    def plan(old, new):
        (tmp_path / "old.cell").write_text(old)
        (tmp_path / "new.cell").write_text(new)
        status = run_command(["migrate", "--check", "old.cell", "new.cell"])
        return status, "".join(capfd.readouterr())

    status, output = plan(PLAIN, STREAMING)
    assert (status, "'files' of 'Drive' may hold streamed files" in output) == (0, True), output
    assert "until a row is written that the old version cannot read" in output
    assert "'counts'" not in output
    status, output = plan(STREAMING, REKEYED)
    assert (status, "would lose streamed files" in output) == (1, True), output


def test_uploads_wait_for_the_end_of_a_deploy(tmp_path, database_url):
    with start(tmp_path, PLAIN, database_url, "old") as old:
        old.wait_ready()
        with start(tmp_path, STREAMING, database_url, "new") as new:
            status, body, _ = new.wait_ready().send("PUT", "/file", b"tea")
            assert (status, b"the deploy is not complete" in body) == (503, True), body
            old.kill()
            wait_until(lambda: new.send("PUT", "/file", b"tea")[0] == 200, "the upload is stored")


def test_a_purge_fails_if_it_cannot_examine_the_files(tmp_path):
    without_files = """cell Drive {
        memory { counts: Map<String, Int> [persistent] }
        on count() [GET "/count"] { counts.len }
    }"""
    with start(tmp_path, without_files) as node:
        node.wait_ready()
    with start(tmp_path, STREAMING) as node:
        node.wait_ready().put("/file", b"tea")
    with start(tmp_path, without_files) as node:  # a rollback, which keeps the unknown slot
        assert "which this version cannot purge" in failure_of("purge", node.wait_ready().bus)


def test_a_program_that_does_not_stream_keeps_its_released_schema():
    assert "is_streamed" not in to_json(WireOptions(is_file=True))
    assert "is_streamed" in to_json(WireOptions(is_file=True, is_streamed=True))


def test_stored_files_keep_their_slot_from_becoming_eventual(tmp_path):
    lone = """cell Drive {
        memory { files: Map<String, File> [persistent] }
        on put(file: File) [PUT "/file", max_body("1MiB")] { files.set("a", file) }
    }"""
    with start(tmp_path, lone) as node:
        node.wait_ready().put("/file", b"tea")
    for shard in ("", "shard: files, "):
        scale = f"scale {{ {shard}replicas: 2, consistency: eventual }}\n"
        output = failed_start(tmp_path, scale + lone)
        assert "other nodes would not get its streamed files (1 row)" in output
