"""What `soma build` verifies and reports, the JSON of `soma check`, and URLs as addresses."""

import json
from pathlib import Path

import pytest

from somac.cli import run_command
from somart.core.protocols.wire.cluster_options import address_of
from somart.operator_commands.http_commands import page_url

TOML = '[package]\nname = "app"\n'
RULES = """cell A {
    memory { n: Map<String, Int> [persistent] }
    on add() { n.set("a", (n["a"] ?? 0) + 1) }
    rule "not negative" [proved] sum(n.values) >= 0  // a scan, which nodes skip
    rule "small" (n["a"] ?? 0) < 2
}"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("soma.toml").write_text(TOML)


@pytest.mark.slow
def test_a_build_proves_what_is_required_and_reports_what_it_knows(capsys, tmp_path_factory):
    def failed_build():
        assert run_command(["build", "--runtime", "shared"]) == 1
        return capsys.readouterr().err

    def build():
        assert run_command(["build", "--runtime", "shared"]) == 0
        rules = json.loads(Path("dist/main/certificate.json").read_text())["verify"].get(
            "rules", ()
        )
        return [rule["verdict"] for rule in rules], capsys.readouterr().err

    library = tmp_path_factory.mktemp("library") / "shared.cell"
    library.write_text("cell type Outside { n: Int }")
    Path("main.cell").write_text(f'use "{library}"\n{RULES}')
    verdicts, messages = build()
    assert (verdicts, "only required proofs" in messages) == (["proved"], True)
    assert run_command(["verify"]) == 1
    messages = failed_build()
    assert "proved: not negative" in messages
    assert "error: violated: small" in messages
    Path("main.cell").write_text(RULES.replace("[proved]", "[scan]"))
    assert build()[0] == []
    Path("main.cell").write_text(
        'cell A { state s { initial: a  a -> b } on f() { transition("x", "b") } }'
    )
    Path("soma.toml").write_text(TOML + '[verify]\nnever = ["b"]')
    assert "error: violated: never" in failed_build()


@pytest.mark.parametrize(
    ("file", "text", "line", "marked"),
    [
        ("main.cell", "cell A {\n on f( { 1 } }", 2, "{"),
        ("main.cell", "\nuse lib::absent", 2, "use lib::absent"),
        ("lib/a.cell", "cell B {\n on f() { missing } }", 2, "missing"),
        ("soma.toml", TOML + "[serve]\nport = true", 4, "port"),
        ("soma.toml", TOML + "= 1", 3, "="),
    ],
)
def test_every_error_has_a_file_range_code_and_fix(capsys, file, text, line, marked):
    Path("lib").mkdir()
    for name, content in {"main.cell": "use lib::a", "lib/a.cell": "", file: text}.items():
        Path(name).write_text(content)
    assert run_command(["check", "--json"]) == 1
    error = json.loads(capsys.readouterr().out)["errors"][0]
    start, end = error["range"]["start"], error["range"]["end"]
    assert (error["file"], start["line"], error["code"][0]) == (file, line, "E")
    assert text.split("\n")[line - 1][start["column"] - 1 : end["column"] - 1] == marked
    assert error["fix"]


def test_strict_fails_on_warnings(capsys):
    Path("main.cell").write_text("cell A { on f() { 1 } }")
    assert run_command(["check", "--strict"]) == 0
    Path("main.cell").write_text("cell A { on trim(text: String) { 1 } }")
    assert [run_command(["check"]), run_command(["check", "--strict"])] == [0, 1]
    capsys.readouterr()
    assert run_command(["check", "--strict", "--json"]) == 1
    assert json.loads(capsys.readouterr().out)["passed"] is False


def test_urls_as_addresses():
    for given, address, base in [
        ("localhost:81", "localhost:81", "http://localhost:81"),
        ("http://[::1]:81/", "[::1]:81", "http://[::1]:81"),
        ("http://docs/__soma/?token=t", "docs:80", "http://docs"),
        ("https://a.example/shop/docs", "a.example:443", "https://a.example/shop"),
    ]:
        assert (address_of(given), page_url(given, "state")) == (address, f"{base}/__soma/state")
