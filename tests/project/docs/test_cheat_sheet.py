"""The one-page reference is true, `soma language` prints it, and new projects point to it.

test_docs.py checks and tests the page's project.
"""

import re
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from somac.check.passes import check
from somac.cli import run_command
from somac.cli.source_commands.new import starters
from somac.frontend.diagnostics import Diagnostic, Severity
from somac.load import load_text
from somac.manifest import parse_manifest
from somac.reference.entries import entries
from tests.project.docs.example_programs import EXAMPLE, check_example
from tests.project.docs.pages import LINK, fences
from tests.support.paths import ROOT

PATH = ROOT / "docs" / "reference" / "cheat-sheet.md"
PAGE = PATH.read_text("utf-8")
CONTEXT = """
cell type User { age: Int }
cell Users {
    memory { users: Map<Int, User> [persistent] }
    on notify(id: Int) [POST "/notifications"] { print(id) }
}
"""
HANDLER = """cell Example {
    on example(id: Int, n: Int, name: String, done: Bool, xs: List<Int>, user: User) {
        %s
    }
}"""
OTHER_ROUTES = """
test "other routes" {
    as_user("ann", ["staff"])
    let id = add({ name: "Red", day_price: 9 }).id
    assert send_request("PATCH", "/bikes/{id}", { json: { "$ref": "x" } }).status == 200
    let bike = { id, name: "Red", dayPrice: "9", frame: "city", "$ref": "x" }
    assert send_request("GET", "/bikes").body == { items: [bike], next: id }
    assert browse(after: id) == { items: [], next: () }
    assert send_request("POST", "/rentals", { json: { bike: id, days: 0 } }).status == 422
    for type in ["bike.sold", "bike.damaged"] {
        assert send_request("POST", "/bikes/alerts", { json: { type, bike: id } }).status == 204
    }
    assert try { rent(id) }.status == 409
    stub("POST https://bank.example/charge", { status: 200 })
    admit("bob")
    decide("bob", true)
    advance_clock(3d)
    assert is_ready(id)
    assert stage("bob") == "done"
}
"""


def table(heading: str) -> list[list[str]]:
    """Return the body of the table under a heading, without the backticks around its cells."""
    section = PAGE.split(f"# {heading}\n")[1].partition("\n#")[0]
    _, *rows = re.findall(r"^\| (.*) \|$", section, re.MULTILINE)
    return [[cell.strip("`") for cell in row.split(" | ")] for row in rows]


def diagnostics(declarations: str, folder: Path) -> list[Diagnostic]:
    loaded = load_text(CONTEXT + declarations, str(folder / "page.cell"))
    manifest, _ = parse_manifest("", folder / "soma.toml", "page")
    return [*loaded.diagnostics, *(check(loaded.program, manifest) if loaded.program else ())]


@pytest.mark.parametrize(
    ("rejected", "replacement"),
    [
        pytest.param(frame % rejected, frame % replacement, id=name)
        for heading, frame in (("Statements and expressions", HANDLER), ("Declarations", "%s"))
        for name, rejected, replacement in table(heading)
    ],
)
def test_an_absent_construct_is_rejected_and_its_replacement_is_accepted(
    rejected: str, replacement: str, tmp_path: Path
) -> None:
    assert Severity.ERROR in {problem.severity for problem in diagnostics(rejected, tmp_path)}
    # The handler ends with the statement, so nothing uses a variable that it sets.
    problems = [problem for problem in diagnostics(replacement, tmp_path) if problem.code != "A512"]
    assert [problem.message for problem in problems] == []


@pytest.mark.slow
def test_the_statements_print_their_output(tmp_path: Path) -> None:
    [(statements, output)] = EXAMPLE.findall(PAGE)
    check_example(statements, output, tmp_path)


@pytest.mark.slow
def test_the_routes_that_the_page_does_not_test(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    files = {block.title: block.body for block in fences(PATH) if block.title}
    files["main.cell"] += OTHER_ROUTES
    (tmp_path / "lib").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text, "utf-8")
    assert run_command(["test", str(tmp_path / "main.cell")]) == 0, capsys.readouterr()
    assert "3 passed" in capsys.readouterr().out


def test_the_error_handler_changes_only_the_status_of_invalid_input(soma_on) -> None:
    [handler] = re.findall(r"`(on \w+\(.*\[error_handler\].*)`", PAGE)
    program = f"""cell A {{ {handler} on f(n: Int) [GET "/"] {{ n }} }}
    test "statuses" {{
        assert send_request("GET", "/?n=x").status == 400
        assert send_request("GET", "/missing").status == 404
    }}"""
    assert soma_on(program, "check", "--strict").code == 0
    assert "1 passed" in soma_on(program, "test").out


def test_the_listed_builtins_are_current() -> None:
    listed = {name for _, names in table("Common builtins") for name in names.split()}
    assert listed <= set(entries())


def test_the_command_prints_the_page_of_the_manual(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["language"]) == 0
    assert capsys.readouterr().out == PAGE
    assert not LINK.findall(PAGE)  # it is printed unchanged


@pytest.mark.parametrize(
    "command",
    [*(f"new shop -t {name}" for name in starters()), "new shop --from old.db"],
)
def test_a_new_project_points_to_the_page(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with closing(sqlite3.connect("old.db")) as database:
        database.execute("CREATE TABLE notes (id INTEGER PRIMARY KEY, title TEXT)")
    assert run_command(command.split()) == 0
    for name in ("README.md", "AGENTS.md"):
        assert "`soma language`" in Path("shop", name).read_text("utf-8")
        assert "`soma explain WORD`" in Path("shop", name).read_text("utf-8")
