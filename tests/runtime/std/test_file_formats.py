"""Files from Windows tools and spreadsheets are read correctly or fail with the cause."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from somac.cli.commands import invoke
from somac.manifest import load_manifest
from somart import SomaError, ops, std
from somart.core.values.slot_keys import key_for_write
from tests.support.commands import SOMA

ENCODED = {
    "clean": lambda text: text.encode(),
    "byte-order mark": lambda text: text.encode("utf-8-sig"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "UTF-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-be"),
    "empty rows": lambda text: ("\n" + text.replace("\n", "\n\n")).encode(),
}
encodings = pytest.mark.parametrize("encode", ENCODED.values(), ids=ENCODED)

ROWS = [{"id": "a", "name": "Zoë"}, {"id": "b", "name": "Bob"}]
CSV = "id,name\na,Zoë\nb,Bob\n"
LINES = "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in ROWS)
MANIFEST = '[package]\nname = "shop"\ndescription = "Zoë"\n'
SOURCE = 'cell A {\non run() { to_json(split("""Zoë\nBob""", "\\n") |> filter(s => s != "")) }\n}\n'


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, data):
    Path(name).write_bytes(data)
    return name


def import_lines(data):
    rows = map(std.from_json, ops.iterate(std.read_file(write("a.jsonl", data))))
    return {key_for_write(ops.field(row, "id"), row): row for row in rows}


@encodings
@pytest.mark.parametrize("text", [CSV, CSV.replace(",", ";"), CSV.replace("\n", "\n,\n")])
def test_csv(encode, text):
    assert std.read_csv(write("a.csv", encode(text))) == ROWS
    assert std.from_csv(encode(text)) == ROWS


@encodings
@pytest.mark.parametrize("separator", ",;")
@pytest.mark.parametrize("title", ["Customers\n\n", "Customers,\n"])
def test_csv_with_a_title_row(encode, separator, title):
    assert std.read_csv(write("a.csv", encode((title + CSV).replace(",", separator)))) == ROWS


@encodings
def test_json_lines(encode):
    assert import_lines(encode(LINES)) == {"a": ROWS[0], "b": ROWS[1]}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("Customers\n" + LINES, r'cannot store "Customers" under the key \(\)'),
        (LINES.replace(",", ";"), "not valid JSON .*column 11"),
        (LINES + '{"id": "c"', "not valid JSON"),
        (LINES + '{"name": "Eve"}', "the field that holds the key may be missing"),
    ],
)
def test_a_broken_json_line_is_not_stored(text, cause):
    with pytest.raises(SomaError, match=cause):
        import_lines(text.encode())


@encodings
def test_manifest(encode):
    write("soma.toml", encode(MANIFEST))
    manifest, problems = load_manifest("app.cell")
    assert (manifest.package.description, problems) == ("Zoë", ())


@pytest.mark.parametrize("text", ["Settings\n" + MANIFEST, MANIFEST.replace("]", "];")])
def test_a_manifest_with_a_title_or_semicolon_names_the_line(text):
    write("soma.toml", text.encode())
    (problem,) = load_manifest("app.cell")[1]
    assert (problem.code, problem.span.line) == ("E270", 1)


@encodings
def test_source(encode, capsys):
    assert invoke(["run", write("app.cell", encode(SOURCE))]) == 0
    assert capsys.readouterr().out == '["Zoë", "Bob"]\n'


@pytest.mark.parametrize("text", ["My program\n" + SOURCE, ";" + SOURCE])
def test_a_source_with_a_title_or_semicolon_names_the_line(text, capsys):
    assert invoke(["check", write("app.cell", text.encode())]) == 1
    assert "app.cell:1:" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["app.cell", "soma.toml"])
def test_a_bad_byte_names_its_line(name, capsys):
    write("app.cell", SOURCE.encode())
    write(name, b"\n\nZo\xeb")
    assert invoke(["check", "app.cell"]) == 1
    assert "line 3: byte 0xEB is not valid UTF-8" in "".join(capsys.readouterr())


@pytest.mark.parametrize("command", ["fmt", "fix"])
@pytest.mark.parametrize("form", ["byte-order mark", "CRLF", "UTF-16", "UTF-16 without a mark"])
def test_rewriting_a_source_keeps_its_format(command, form):
    source = 'cell A {\nface { signal f() }\non g() { "Zoë" }\n}\n'
    assert invoke([command, write("clean.cell", source.encode())]) == 0
    assert invoke([command, write("other.cell", ENCODED[form](source))]) == 0
    rewritten = Path("clean.cell").read_text("utf-8")
    assert rewritten != source
    assert Path("other.cell").read_bytes() == ENCODED[form](rewritten)


def test_a_template_loses_its_byte_order_mark():
    assert std.load_template(write("a.txt", "Hi {n}".encode("utf-16")), "n", "Zoë") == "Hi Zoë"


def test_a_damaged_text_file_in_a_folder_is_not_skipped():
    write("a.txt", b"Zo\xeb")
    with pytest.raises(SomaError, match=r"read_files: a.txt, line 1: byte 0xEB"):
        std.read_files(".", 5)


@pytest.mark.slow
def test_a_program_runs_with_closed_standard_streams():
    write("app.cell", b'cell A { on run() { print("x") write_file("done", "yes") } }')
    command = [*SOMA, "run", "app.cell"]
    assert subprocess.run(command, preexec_fn=lambda: os.closerange(0, 3)).returncode == 0
    assert Path("done").read_text() == "yes"
