"""The stdout, stderr and exit code of every command, with valid and invalid input."""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import TextIO

import pytest

from tests.support import forked
from tests.support.commands import SOMA
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

HELLO = 'cell Main { on run() { print("hello") 42 } on twice(n: Int) { n * 2 } }'
WRONG = "cell Main { memory { s: Map [ephemeral, persistent] } on run() { 1 } }"
BROKEN = "cell Main {\n    on run() {\n        let = 5\n    }\n}\n"
TESTED = """cell Main { on one() { 1 } } cell test T { test "two" { assert one() == 2 }
    test "one" { assert one() == 1 } }"""


# --- run -----------------------------------------------------------------------------------------


def test_run_prints_what_the_program_prints_and_its_result(soma, cell) -> None:
    done = soma("run", cell(HELLO))
    assert (done.out, done.err, done.code) == ("hello\n42\n", "", 0)


def test_run_takes_arguments_and_a_handler(soma, cell) -> None:
    path = cell(HELLO)
    assert soma("run", path, "twice", "21").out == "42\n"
    assert soma("run", path, "21", "--signal", "twice").out == "42\n"
    assert soma("run", path, "--signal", "twice", "--", "-4").out == "-8\n"


def test_run_requires_a_double_dash_before_negative_arguments(soma, cell) -> None:
    assert soma("run", cell(HELLO), "-4").code == 2


def test_run_reports_an_error_with_its_location(soma, cell) -> None:
    done = soma("run", cell("cell Main {\n    on run() {\n        1 / 0\n    }\n}\n"))
    assert done.code == 1
    assert done.out == ""
    lines = done.err.splitlines()
    assert lines[0] == "error: division by zero"
    assert lines[1] == "  --> app.cell:3:9"
    assert lines[3] == "3 |         1 / 0"


def test_run_without_a_runnable_cell(soma, cell) -> None:
    done = soma("run", cell("cell type T { variants { A } }"))
    assert (done.err, done.code) == ("error: no runnable cell found\n", 1)


def test_an_unknown_signal(soma, cell) -> None:
    done = soma("run", cell(HELLO), "--signal", "nope")
    assert done.err.startswith("error: no handler found for signal 'nope' in cell 'Main'")
    assert done.code == 1


def test_invalid_call_lists_the_available_handlers(soma, cell) -> None:
    path = cell(HELLO)
    known = "  = hint: cell 'Main' handles run(), twice(n)"
    for args in (["nope"], ["twice"], ["twice", "1", "2"], ["--signal", "nope"]):
        done = soma("run", path, *args)
        assert done.code == 1
        assert done.err.splitlines()[-1] == known, args
    fails = cell("cell Main { on run(n: Int) { 1 / n } }", "fails.cell")
    assert "hint" not in soma("run", fails, "0").err


def test_slots_survive_between_runs(soma, cell) -> None:
    path = cell(
        "cell Main { memory { n: Map<String, Int> [persistent] }"
        ' on run() { n.set("k", (n.get("k") ?? 0) + 1) n.get("k") } }'
    )
    assert [soma("run", path).out for _ in range(3)] == ["1\n", "2\n", "3\n"]


def test_deep_recursion_raises_a_program_error(soma, cell) -> None:
    done = soma(
        "run", cell("cell Main { on run() { down(0) } on down(n: Int) { 1 + down(n + 1) } }")
    )
    assert done.err.startswith("error: stack overflow (recursion depth exceeded)")
    assert done.code == 1


def test_recursion_through_lambdas_does_not_crash(soma, cell) -> None:
    source = "cell Main { on run() { f(0) } on f(n: Int) { [n] |> map(x => f(x + 1)) } }"
    done = soma("run", cell(source))
    assert done.err.startswith("error: stack overflow (recursion depth exceeded)")
    assert done.code == 1


def test_at_least_512_activations_work(soma, cell) -> None:
    source = (
        "cell Main { on run() { d(510) } on d(n: Int) { if n == 0 { 0 } else { 1 + d(n - 1) } } }"
    )
    assert soma("run", cell(source)).out == "510\n"


def test_huge_integers_print(soma, cell) -> None:
    source = "cell Main { on run() { let n = 1 for i in range(0, 20000) { n = n * 10 } n } }"
    assert len(soma("run", cell(source)).out) == 20_002


def test_broken_pipe_prints_no_traceback(tmp_path: Path, cell) -> None:
    path = cell('cell Main { on run() { for i in range(0, 200000) { print("line {i}") } } }')
    command = f"{sys.executable} -m somac run {path} | head -1"
    done = subprocess.run(
        ["bash", "-c", command], cwd=tmp_path, capture_output=True, text=True, timeout=60
    )
    assert (done.stdout, done.stderr) == ("line 0\n", "")


def test_ctrl_c_ends_quietly(tmp_path: Path, cell) -> None:
    path = cell('cell Main { on run() { print("started") while true { let _ = 1 } } }')
    process = subprocess.Popen(
        [*SOMA, "run", path],
        cwd=tmp_path,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    try:
        assert process.stdout is not None
        assert process.stdout.readline() == b"started\n"
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=30)
        assert (process.returncode, err) == (130, b"")
    finally:
        process.kill()


# --- check and parse -----------------------------------------------------------------------------


def test_check_accepts_a_valid_program(soma, cell) -> None:
    done = soma("check", cell(HELLO))
    assert (done.out, done.err, done.code) == ("✓ All checks passed.\n", "", 0)


def test_check_of_an_invalid_program(soma, cell) -> None:
    done = soma("check", cell(WRONG))
    assert done.out.startswith(
        "error: contradictory memory properties on 's': ephemeral and persistent cannot coexist\n"
    )
    assert done.out.endswith("✗ 1 error(s), 0 warning(s).\n")
    assert done.code == 1


def test_check_prints_complete_diagnostics(soma, cell) -> None:
    path = cell('cell Main {\n    face { promise "kind" }\n    on run() { nope(1) }\n}\n')
    done = soma("check", path)
    assert [line for line in done.out.splitlines() if line[:1] in ("w", "e", "✗")] == [
        "warning: promise on 'Main' is descriptive only, not machine-verifiable: \"kind\"",
        "error: undefined function: nope",
        "✗ 1 error(s), 1 warning(s).",
    ]
    places = [line for line in done.out.splitlines() if "-->" in line]
    assert places == ["  --> app.cell:2:12", "  --> app.cell:3:16"]
    assert "  = fix: " in done.out
    assert "error: undefined function: nope\n  --> app.cell:3:16" in done.out
    assert soma("check", path) == done  # cached


def test_locations_follow_their_messages_in_merged_output(
    tmp_path: Path, cache: Path, cell
) -> None:
    path = cell("cell Main {\n    on run() { nope(1) }\n}\n")
    done = subprocess.run(
        [*SOMA, "check", path],
        cwd=tmp_path,
        env={**os.environ, "SOMA_CACHE_DIR": str(cache), "NO_COLOR": "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=60,
    )
    lines = done.stdout.splitlines()
    assert lines[0] == "error: undefined function: nope"
    assert lines[1] == "  --> app.cell:2:16"
    assert lines[-2:] == ["more: soma explain E202", "✗ 1 error(s), 0 warning(s)."]


def test_check_counts_manifest_errors(soma, cell) -> None:
    path = cell(HELLO)
    cell("[package\n", "soma.toml")
    done = soma("check", path)
    assert done.out.startswith("error: soma.toml: ")
    assert done.out.endswith("✗ 1 error(s), 0 warning(s).\n")
    assert "  --> soma.toml:1:9" in done.out
    assert json.loads(soma("check", path, "--json").out)["passed"] is False
    assert done.code == 1


def test_check_as_json(soma, cell) -> None:
    done = soma("check", cell(WRONG), "--json")
    found = json.loads(done.out)
    assert list(found) == ["error_count", "errors", "passed", "warning_count", "warnings"]
    assert found["error_count"] == 1
    assert found["errors"][0]["kind"] == "property_contradiction"
    assert found["passed"] is False
    assert done.code == 1


def test_syntax_error_fails_every_command(soma, cell) -> None:
    path = cell(BROKEN)
    commands = [["check"], ["check", "--json"], ["run"], ["test"], ["build"]]
    for command in commands:
        done = soma(*command, path)
        assert (bool(done.out), done.code) == ("--json" in command, 1), command
        assert done.err.startswith("error: expected ")
        assert "\n  --> app.cell:3:13\n" in done.err


def test_an_unreadable_file(soma) -> None:
    done = soma("check", "nowhere.cell")
    assert done.err == "error: cannot read 'nowhere.cell': No such file or directory (os error 2)\n"
    assert (done.out, done.code) == ("", 1)


@pytest.mark.parametrize("command", ["check", "run", "test", "serve"])
def test_every_command_reports_an_unreadable_file(soma, tmp_path: Path, command: str) -> None:
    (tmp_path / "folder.cell").mkdir()
    (tmp_path / "bytes.cell").write_bytes(b"\x00\xff\xfe")
    expected = {
        "folder.cell": "Is a directory (os error 21)",
        "bytes.cell": "stream did not contain valid UTF-8 (line 1: byte 0xFF is not valid UTF-8)",
        "gone.cell": "No such file or directory (os error 2)",
        "no/folder.cell": "No such file or directory (os error 2)",
    }
    for name, reason in expected.items():
        done = soma(command, name)
        assert (done.out, done.code) == ("", 1)
        assert done.err == f"error: cannot read '{name}': {reason}\n"


def test_a_manifest_that_is_a_directory(soma, cell, tmp_path: Path) -> None:
    (tmp_path / "soma.toml").mkdir()
    done = soma("check", cell(HELLO))
    assert done.out.startswith("error: cannot read 'soma.toml': Is a directory")
    assert (done.err, done.code) == ("", 1)


def test_unwritable_data_directory(soma, cell, tmp_path: Path) -> None:
    path = cell(
        'cell Main { memory { n: Map [persistent] } on run() { n.set("k", 1) } on two() { 2 } }'
    )
    (tmp_path / ".soma_data").write_text("in the way", "utf-8")
    for command in (["run", path], ["serve", path, "-p", "0"]):
        done = soma(*command)
        when, _, told = done.err.rpartition("error: storage ")
        assert told == "error: cannot create '.soma_data': File exists\n"
        assert bool(re.fullmatch(r"\S+Z \S+ ", when)) == (command[0] == "serve")  # log format
        assert done.code == 1
    (tmp_path / ".soma_data").unlink()
    (tmp_path / ".soma_data").mkdir()
    (tmp_path / ".soma_data/soma.db").write_text("no database" * 100, "utf-8")
    done = soma("run", path)
    assert done.err == (
        "error: storage error: cannot use '.soma_data/soma.db': file is not a database\n"
    )
    assert done.code == 1


def test_watch_mode_stops_its_server(tmp_path: Path, cell) -> None:
    path = cell(HELLO)
    process = forked.Popen(
        [*SOMA, "serve", path, "-p", "0", "--watch"],
        cwd=tmp_path,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert process.stderr is not None
    lines_until(process.stderr, "---")
    process.send_signal(signal.SIGTERM)
    with process.stderr:
        rest = process.stderr.read()  # ends once the child server has exited too
    assert process.wait(timeout=30) == 0
    assert rest.endswith("stopping\n")


def test_watch_mode_keeps_serving_while_the_new_version_has_errors(tmp_path: Path, cell) -> None:
    """Imported files are watched too, and an unreadable one does not stop the server."""
    path = cell("use lib::words\ncell Main { on word() { told() } }")
    (tmp_path / "lib").mkdir()
    words = tmp_path / "lib" / "words.cell"
    words.write_text('cell Words { on told() { "first" } }', "utf-8")
    process = forked.Popen(
        [*SOMA, "serve", path, "-p", "0", "--watch"],
        cwd=tmp_path,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert process.stderr is not None
    try:
        lines_until(process.stderr, "---")
        words.write_text('cell Words { on told() { "second }', "utf-8")
        heard = lines_until(process.stderr, "lib/words.cell changed")
        assert heard[-1].endswith("still serving the previous version")
        words.write_text("cell Words { on told() { secnod } }", "utf-8")
        heard = lines_until(process.stderr, "lib/words.cell changed")
        assert "error: undefined variable: secnod" in heard
        assert heard[-1].endswith("still serving the previous version")
        words.write_text('cell Words { on told() { "third" } on more() { 1 } }', "utf-8")
        assert lines_until(process.stderr, "lib/words.cell changed")[-1].endswith("restarting")
        heard = lines_until(process.stderr, "---")
        assert any(line.endswith("stopping") for line in heard)
    finally:
        process.terminate()
        process.communicate(timeout=30)


def test_watch_mode_keeps_its_port_open(tmp_path: Path, cell) -> None:
    source = "cell Main {{ face {{ signal version() }} on version() {{ {} }} }}"
    command = [*SOMA, "serve", cell(source.format(1)), "-p", "0", "-w"]
    process = subprocess.Popen(
        [*command, "--quiet"], cwd=tmp_path, stderr=subprocess.PIPE, text=True
    )
    assert process.stderr is not None
    try:
        url = re.findall(r"http://[\w.]+:\d+", "\n".join(lines_until(process.stderr, "---")))[0]

        def version() -> int:
            with urllib.request.urlopen(f"{url}/version", timeout=60) as response:
                return json.load(response)["result"]

        assert version() == 1
        cell(source.format(2) + " cell New { on f() { 1 } }")  # which takes a restart
        wait_until(lambda: version() == 2, "the new version responds, and no request has failed")
    finally:
        process.terminate()
        process.communicate(timeout=30)


def lines_until(stream: TextIO, wanted: str) -> list[str]:
    """Read lines up to the first that contains `wanted`."""
    lines: list[str] = []
    while not lines or wanted not in lines[-1]:
        line = stream.readline()
        assert line, f"it ended without saying '{wanted}': {lines}"
        lines.append(line.rstrip())
    return lines


def test_watch_mode_exits_on_a_usage_error(soma, cell) -> None:
    assert soma("serve", cell(HELLO), "--watch", "--join", "nowhere").code == 2


def test_check_caches_by_content(soma, cell) -> None:
    path = cell(HELLO)
    first = soma("check", path)
    assert soma("check", path) == first
    cell(WRONG)
    assert soma("check", path).code == 1
    cell(HELLO)
    assert soma("check", path) == first


def test_check_notices_a_changed_import_and_manifest(soma, cell) -> None:
    cell("cell A { on a() { 1 } }", "lib/a.cell")
    path = cell("use lib::a\ncell Main { on run() { a() } }")
    assert soma("check", path).code == 0
    cell(WRONG.replace("Main", "A"), "lib/a.cell")
    assert soma("check", path).code == 1
    cell("cell A { on a() { 1 } }", "lib/a.cell")
    assert soma("check", path).code == 0
    cell("[package\n", "soma.toml")
    assert soma("check", path).code == 1


def test_a_cache_that_cannot_be_written_is_not_an_error(tmp_path: Path, cell) -> None:
    path = cell(HELLO)
    environment = {k: v for k, v in os.environ.items() if k not in ("HOME", "XDG_CACHE_HOME")}
    for folder in (os.devnull, str(tmp_path / "app.cell" / "below-a-file")):
        done = subprocess.run(
            [*SOMA, "check", path],
            cwd=tmp_path,
            env={**environment, "SOMA_CACHE_DIR": folder},
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert (done.stdout, done.stderr) == ("✓ All checks passed.\n", "")


# --- test ----------------------------------------------------------------------------------------


def test_test_command_reports_assertions(soma, cell) -> None:
    done = soma("test", cell(TESTED))
    assert done.out == (
        'test T ...\n  ✗ test "two" — FAILED\n  ✓ test "one"\n\n2 tests: 1 passed, 1 failed\n'
    )
    assert "\n         left:  1\n         right: 2\napp.cell:1: " in done.err
    assert done.code == 1


def test_test_without_test_cells(soma, cell) -> None:
    done = soma("test", cell(HELLO))
    assert done.err == "no test cells found (use `cell test MyTests { ... }`)\n"
    assert done.code == 1


# --- inspection -----------------------------------------------------------------------------------


def test_explain_describes_a_code(soma) -> None:
    done = soma("explain", "e001")
    assert done.out.startswith("E001: ")
    assert "Wrong:" in done.out
    assert done.code == 0


def test_explain_of_an_unknown_code(soma) -> None:
    done = soma("explain", "E999")
    assert (done.out, done.err, done.code) == ("", "error: unknown diagnostic 'E999'\n", 1)
    assert soma("explain", "E0101").err.endswith("'E0101' (did you mean 'E101'?)\n")


def test_explain_formats_an_example_that_is_on_one_line(soma) -> None:
    assert "Wrong:\n\n    cell A {\n        on f() {\n" in soma("explain", "A450").out


def test_explain_keeps_the_layout_of_a_longer_example(soma) -> None:
    assert "            let a = 1;\n" in soma("explain", "E001").out


# --- init and repl -------------------------------------------------------------------------------


def test_repl_keeps_earlier_definitions(soma) -> None:
    lines = ["let x = 20", "x * 2 + 2", "1 / 0", "x = x + 1", "x"]
    lines += ["cell A { on dbl(n: Int) { n * 2 } }", "dbl(x)", "let", ":quit", "99"]
    done = soma("repl", stdin="\n".join(lines) + "\n")
    assert "42" in done.out
    assert "error: division by zero" in done.err
    assert "\n21" in done.out.replace("> ", "")
    assert "99" not in done.out


def test_repl_accepts_multiline_input_and_programs(soma, cell) -> None:
    """Incomplete input continues on the next line, and an empty line discards it."""
    cell("cell Told {\n    on word() { half() }\n}\n", "told.cell")
    cell("use lib::half\ncell Main { on word() { half() } }", "main.cell")
    cell("cell Half { on half() { 21 } }", "lib/half.cell")
    lines = ["cell A {", "    on dbl(n: Int) {", "        n * 2", "    }", "}", "dbl(", "  4)"]
    lines += ["[1, 2", "", 'len("one line")', ":load main.cell", "dbl(word())", ":load gone.cell"]
    done = soma("repl", stdin="\n".join([*lines, ":hlep", ":help"]) + "\n")
    shown = done.out.splitlines()
    assert shown[:4] == ["8", "8", "loaded main.cell: Main, Half", "42"]
    assert shown[4].startswith(":load FILE")
    errors = [line for line in done.err.splitlines() if line.startswith("error: ")]
    assert errors[0].startswith("error: expected ")
    assert errors[1].startswith("error: cannot read 'gone.cell'")
    assert errors[2] == "error: unknown command ':hlep' (did you mean ':help'?)"
    assert done.code == 0


def test_repl_survives_lines_that_return(soma) -> None:
    lines = ["let x = 1", "return 5", "return [1, 2]", '{ error: "bad" }?', "break", "x"]
    done = soma("repl", stdin="\n".join(lines) + "\n")
    assert done.out == '5\n[1, 2]\n{"error": "bad"}\n1\n'
    assert done.err == "error: break outside of loop\n"


def test_repl_shows_errors_in_the_line_itself(soma) -> None:
    done = soma("repl", stdin='let y = 2\n1 +\ny + "abc\ncell A { on f( { 1 } }\n')
    assert done.err == (
        "error: expected expression, found end of line\n"
        "  --> line:1:4\n  |\n1 | 1 +\n  |    ^\n"
        "error: unterminated string\n"
        '  --> line:1:5\n  |\n1 | y + "abc\n  |     ^\n  = hint: close it with `"`\n'
        "error: expected ')', found '{'\n"
        "  --> line:1:16\n  |\n1 | cell A { on f( { 1 } }\n  |                ^\n"
    )


def test_repl_reports_foreign_syntax(soma) -> None:
    lines = [
        "let xs = [7]",
        "xs[0]",
        "xs != None",
        "on twice(n: Int) { n * 2 }",
        "twice(4)",
        "exit",
    ]
    done = soma("repl", stdin="\n".join([*lines, "if true: 1 +"]) + "\n")
    assert done.out == "7\n8\n"
    assert "undefined variable: None\n  = hint: a missing value is written `()`" in done.err
    assert "commands begin with a colon: :quit" in done.err
    assert "_result" not in done.err


def test_a_run_that_fails_on_foreign_syntax_reports_it(soma, cell) -> None:
    done = soma("run", cell("cell A {\n    on run() {\n        return True\n    }\n}\n"))
    assert done.code == 1
    assert done.err.startswith("error: undefined variable: True\n")
    assert done.err.endswith("  = fix: for example, `let done = true`\n")


@pytest.mark.parametrize(
    ("typed", "proposed"),
    [
        ("ve", "verify"),
        ("check m", "main.cell"),
        ("run gre", "greet"),
        ("run main.cell gre", "greet"),
        ("serve m", "main.cell"),
        ("serve --wa", "--watch"),
        ("serve main.cell --joi", "--join"),
        ("explain E040", "E040"),
        ("new shop -t q", "queue"),
        ("to", "top"),
        ("explain http_", "http_request"),
    ],
)
def test_shell_completion(
    typed: str, proposed: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    from somac.cli.commands import invoke

    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n', "utf-8")
    (tmp_path / "main.cell").write_text("cell A { on greet() { 1 } }", "utf-8")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("_SOMA_COMPLETE", "complete_bash")
    monkeypatch.setenv("COMP_WORDS", f"soma {typed}")
    monkeypatch.setenv("COMP_CWORD", str(len(typed.split())))
    invoke([])
    assert capsys.readouterr().out.split() == [proposed]


def test_non_utf8_file_name(soma, tmp_path: Path) -> None:
    odd = os.fsdecode(b"b\xffd.cell")
    (tmp_path / odd).write_text(HELLO, "utf-8")
    assert soma("run", odd).out == "hello\n42\n"
    assert soma("check", odd).code == 0
    done = soma("build", odd)
    assert "internal" not in done.err
    assert done.code == 1


# --- misuse --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "args",
    [["run"], ["check"], ["nonsense"], ["check", "a.cell", "--nope"], ["explain"],
     ["check", "a", "b"], ["build", "a.cell", "--runtime", "stolen"], ["verify"], []],
)  # fmt: skip
def test_usage_errors_of_the_command_line(soma, args: list[str]) -> None:
    done = soma(*args)
    assert done.code == 2
    assert done.err or args == []


def test_help_and_version(soma) -> None:
    done = soma("--help")
    for command in ("build", "run", "serve", "test", "check", "explain", "new", "repl"):
        assert f"  {command}" in done.out
    assert soma("--version").out.startswith("soma ")


def test_the_help_has_whole_summaries_and_no_empty_heading(soma, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    _usage, summary, *sections = soma("--help").out.strip().split("\n\n")
    assert "verify" in summary
    assert sections[1].startswith("Commands:\n")
    for section in sections:
        assert ":\n  " in section
        assert "..." not in section


def test_soma_and_somac_are_the_same(cache: Path) -> None:
    folder = Path(sys.executable).parent
    outputs = {
        subprocess.run([folder / name, "explain", "E201"], capture_output=True, timeout=60).stdout
        for name in ("soma", "somac")
    }
    assert len(outputs) == 1
