"""The results of `verify` are cached, keyed by everything that they depend on."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from somac.cli.pipeline import result_cache
from somac.cli.verify_commands import verify
from somac.cli.verify_commands.verify import Wanted, verify_files
from somac.cli.verify_commands.verify_progress import RunMonitor

PROGRAM = 'cell A { state m { a -> b } on f(id: String) { transition(id, "b") } }'


@pytest.fixture
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "app.cell"
    path.write_text(PROGRAM, "utf-8")
    return path


@pytest.fixture
def runs(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return a list of the files that are verified instead of served from the cache."""
    found: list[str] = []
    report = verify._VerifyRun.report

    def counted(run: verify._VerifyRun, wanted: Wanted) -> object:
        found.extend(run.paths)
        return report(run, wanted)

    monkeypatch.setattr(verify._VerifyRun, "report", counted)
    return found


def test_results_are_cached_until_an_input_changes(program, runs, capsys) -> None:
    assert verify_files(["app.cell"], Wanted()) == 0
    first = capsys.readouterr()
    assert verify_files(["app.cell"], Wanted()) == 0
    assert capsys.readouterr() == first
    assert len(runs) == 1
    program.with_name("soma.toml").write_text(
        '[package]\nname = "a"\n[verify]\nnever = ["b"]\n', "utf-8"
    )
    assert verify_files(["app.cell"], Wanted()) == 1
    assert verify_files(["app.cell"], Wanted()) == 1
    program.write_text(PROGRAM.replace('"b") }', '"b") f(id) }'), "utf-8")
    assert verify_files(["app.cell"], Wanted()) == 1
    assert len(runs) == 3


def test_summary_options_share_one_cache_entry(program, runs, capsys) -> None:
    program.write_text(PROGRAM.replace("a -> b", "a -> b -> c"), "utf-8")
    assert verify_files(["app.cell"], Wanted(explain=1, thorough=True)) == 0
    assert verify_files(["app.cell"], Wanted(explain=1, strict=True)) == 1
    assert verify_files(["app.cell"], Wanted(explain=9, thorough=True)) == 1
    assert len(runs) == 1
    assert "--explain 9: no such problem" in capsys.readouterr().err


def test_no_option_for_output_repeats_a_run(program, runs, capsys) -> None:
    forms = [Wanted(), Wanted(full=True), Wanted(as_json=True), Wanted(as_json=True, full=True)]
    cold = []
    for options in forms:
        shutil.rmtree("cache", ignore_errors=True)
        verify_files(["app.cell"], options)
        cold.append(capsys.readouterr())
    for options, expected in zip(forms, cold, strict=True):
        verify_files(["app.cell"], options)
        assert capsys.readouterr() == expected
    assert len(runs) == len(forms)


def test_another_runtime_invalidates_the_cache(program, runs, monkeypatch) -> None:
    verify_files(["app.cell"], Wanted())
    monkeypatch.setattr(result_cache, "_full_fingerprint", lambda: "changed")
    verify_files(["app.cell"], Wanted())
    assert len(runs) == 2


def test_errors_of_check_are_reported_in_one_line(program, capsys) -> None:
    program.write_text(PROGRAM.replace("transition", "transitoin"), "utf-8")
    verify_files(["app.cell"], Wanted(full=True))
    assert "`soma check` finds 1 error in app.cell\n" in capsys.readouterr().err
    with closing(RunMonitor()) as monitor:
        run = verify._VerifyRun(["app.cell"], verify.PAGE, monitor)
        run.report(Wanted())
    assert len(run.mistakes) == 1
    assert "`soma check` finds 1 error in app.cell: " in run.mistakes[0]
    assert "transitoin" in run.mistakes[0]


@pytest.mark.slow
def test_the_search_follows_the_current_test_files(program, capsys) -> None:
    program.write_text("""cell A {
        memory { seen: Map<String, Int> [persistent] }
        rule "none" seen.len == 0
        on add(word: String) { if sha256(word) == sha256(sha256("tea")) { seen.set("a", 1) } }
    }""")
    Path("soma.toml").write_text('[package]\nname = "app"\nentry = "app.cell"')
    assert verify_files(["app.cell"], Wanted()) == 0
    Path("tests").mkdir()
    Path("tests/add.cell").write_text('test "t" { unknown() }')
    assert verify_files(["app.cell"], Wanted()) == 0
    assert "the search skips tests/" in capsys.readouterr().err
    Path("tests/add.cell").write_text('test "t" { add(sha256("tea")) }')
    assert verify_files(["app.cell"], Wanted()) == 1


CARDS = """cell Cards {
    memory { notes: Map<String, String> [persistent]  sizes: Map<String, Int> [public] }
    rule "short" for size in sizes { size < 4 }
    policy "own notes" for (user, note) in notes { user == caller.user }
    on add(req: Request, text: String) [POST "/notes", user] { notes.set(req.user, text) }
    on measure() [POST "/sizes", public] { sizes.set("mode", len(MODE)) }
    on card(user: String) [GET "/cards/{user}", user, bypass_policies] {
        if MODE == "open" { notes[user] } else { () }
    }
}"""


@pytest.mark.slow
@pytest.mark.parametrize("mode", ['(env("CARD_MODE") ?? "")', 'to_string(read_file("mode.txt"))'])
def test_no_search_that_reads_a_file_or_a_variable_is_cached(mode, program, monkeypatch, capsys):
    def verified(value):
        monkeypatch.setenv("CARD_MODE", value)
        program.with_name("mode.txt").write_text(value, "utf-8")
        code = verify_files(["app.cell"], Wanted(full=True))
        return code, "data from a hidden row" in capsys.readouterr().out

    program.with_name("soma.toml").write_text('[package]\nname = "a"\n', "utf-8")
    program.write_text(CARDS.replace("MODE", mode), "utf-8")
    assert verified("off") == (0, False)
    assert verified("open") == (1, True)
