"""A known fault stops every command, `soma fix` accepts no risk, and exit codes tell the truth."""

import json
import re
from pathlib import Path

import pytest

from somac.check import check
from somac.check.codes import CODES
from somac.frontend.diagnostics import ADVICE, Severity
from somac.load import load_text
from somac.manifest import Manifest
from tests.support.commands import call_soma
from tests.support.paths import ROOT

UNCHECKED_PASSWORD = """cell Door {
    on enter(password: String) [POST "/enter", public] {
        check_password(password, hash_password("the right one"))
        "welcome"
    }
}
test "anybody" { assert enter("wrong") == "welcome" }
"""
COMMANDS = ["check", "run", "test", "serve", "verify", "build", "fix"]
GRANTS = re.compile(
    r"\b(public|commit_on_error|except_cascade|scale|local|ephemeral|any_caller|per_user|no_tenant"
    r"|bypass_policies|custom_policies|global|effects|trusted_html|external_url|untrusted|let _"
    r"|reveals|fixed_roles|any_state|except_expiry)\b"
)
WRONG = {code: info.wrong for code, info in CODES.items() if info.wrong and code[:2] != "E0"}


def diagnostics(source, warns=True):
    loaded = load_text(source, "app.cell")
    checked = check(loaded.program, Manifest(), warns) if loaded.program else ()
    return [*loaded.diagnostics, *checked]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("command", COMMANDS)
def test_a_known_fault_stops_each_command(command):
    Path("app.cell").write_text(UNCHECKED_PASSWORD)
    done = call_soma(command, "app.cell")
    assert done.code == 1
    assert "the result of this check is not used" in done.output
    assert not Path("dist").exists()


@pytest.mark.parametrize("command", COMMANDS)
def test_an_unknown_key_stops_each_command(command):
    Path("app.cell").write_text("cell A { on run() { 1 } }")
    Path("soma.toml").write_text("[serve]\ncorz = []\n")
    done = call_soma(command, "app.cell")
    assert done.code == 1
    assert "unknown key `corz`" in done.output


@pytest.mark.parametrize("code", [code for code in WRONG if code[0] != "N"])
def test_the_commands_that_skip_advice_see_every_error(code):
    severities = {d.severity for d in diagnostics(WRONG[code]) if d.code == code}
    assert severities == {Severity.WARNING if code in ADVICE else Severity.ERROR}
    assert code in ADVICE or code in {d.code for d in diagnostics(WRONG[code], warns=False)}


@pytest.mark.parametrize("code", WRONG)
def test_no_edit_of_a_diagnostic_accepts_a_risk(code):
    written = " ".join(edit.text for d in diagnostics(WRONG[code]) for edit in d.edits)
    assert GRANTS.findall(written) == []


def test_fix_leaves_contradictory_protections_to_the_author():
    source = "cell A { memory { s: Map<String, Int> [local, consistent] } }"
    Path("app.cell").write_text(source)
    assert call_soma("fix", "app.cell").code == 1
    assert Path("app.cell").read_text() == source


def test_fix_as_json_fails_while_errors_remain():
    Path("app.cell").write_text(UNCHECKED_PASSWORD)
    done = call_soma("fix", "app.cell", "--json")
    assert done.code == 1
    assert [error["code"] for error in json.loads(done.out)["remaining"]["errors"]] == ["A513"]


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("approve(1)", "E203"),
        ('"{approve(1)}"', "E203"),
        ("nobody", "E201"),
        ("no_such_function(1)", "E202"),
        ('split("a")', "A484"),
        ('transition("a", "gone")', "E230"),
    ],
)
def test_code_in_try_is_checked_like_any_other(code, expected):
    cell = "cell A { state m { initial: a  a -> b }  on approve(id: Int, by: String) { id }"
    inside, outside = (
        [d.code for d in diagnostics(f"{cell}  on f() {{ {body} }} }}", warns=False)]
        for body in (f"try {{ {code} }}", code)
    )
    assert inside == outside
    assert expected in inside


STORE = "memory { s: Map<String, Int> [persistent] }"
STRONG = "scale { replicas: 3, consistency: strong }"
SEND = 'http_request("POST", "https://a.example/").status'


@pytest.mark.parametrize(
    ("code", "word", "source"),
    [
        ("A333", "effects", f'{STORE} on f() <[effects]> {{ s.set("a", {SEND}) }}'),
        (
            "A333",
            "effects",
            f'{STORE} on f() {{ s.set("a", _g()) }} on _g() <[effects]> {{ {SEND} }}',
        ),
        ("A311", "effects", f'{STORE} {STRONG} on f() <[effects]> {{ s.set("a", {SEND}) }}'),
        ("A331", "effects", f"on f() <[effects]> {{ g() }} on g() [outside] {{ {SEND} }}"),
        ("A320", "trusted_html", 'on f(text: String) [GET "/"] { html(<trusted_html>(text)) }'),
        ("A496", "external_url", 'on f(to: String) [GET "/"] { redirect(<external_url>(to)) }'),
    ],
)
def test_one_word_says_that_a_program_means_it(code, word, source):
    marked = re.compile(r"<(\[?\w+\]?)>(?=[ (])")
    without, meant = (f"cell A {{ {marked.sub(text, source)} }}" for text in ("", r"\1"))
    (error,) = diagnostics(without, warns=False)
    assert error.code == code
    assert word in error.fix.rpartition(";")[2]
    assert diagnostics(meant, warns=False) == []


@pytest.mark.parametrize(
    "source",
    [
        'on f(price: Decimal, day: Date, id: UUID) [GET "/"] { html("{price} {day} {id}") }',
        'on f() [GET "/"] { page("Tea") } on page(title: String) { html("<h1>{title}</h1>") }',
        'on f() -> Link [GET "/"] { { url: "a", status: 404 } }',
        "on f(xs: List<Int>, start: Int, end: Int) { xs |> take(end) |> drop(start) }",
        'on f() { g() } on g() [outside] { http_request("GET", "https://a.example/").status }',
        'on f(start: DateTime) { print("took {utc_now() - start}") }',
    ],
)
def test_harmless_code_is_no_error(source):
    program = f"cell type Link {{ url: String, status: Int }}  cell A {{ {source} }}"
    assert [d.message for d in diagnostics(program) if d.severity is Severity.ERROR] == []


def test_a_helper_passes_a_clients_text_on_to_the_page():
    source = (
        'on f(t: String) [GET "/"] { page(t) } on page(title: String) { html("<b>{title}</b>") }'
    )
    assert [d.code for d in diagnostics(f"cell A {{ {source} }}")] == ["A320"]


@pytest.mark.parametrize(
    ("code", "source"),
    [
        ("A320", 'on f(t: String) [GET "/"] { response(200, t, "Content-Type", "text/html") }'),
        ("A320", 'on f() [GET "/"] { html(texts["a"] ?? "") }'),
        ("A496", 'on f() [GET "/"] { redirect(texts["a"] ?? "/") }'),
    ],
)
def test_a_clients_text_is_followed_through_slots_and_responses(code, source):
    store = 'memory { texts: Map<String, String> } on g(t: String) [PUT "/"] { texts.set("a", t) }'
    assert [d.code for d in diagnostics(f"cell A {{ {store} {source} }}")] == [code]


def test_trusted_html_is_inserted_unescaped():
    source = 'cell A { on run(text: String) { markup("<p>{text}{trusted_html(text)}</p>") } }'
    Path("app.cell").write_text(source)
    assert call_soma("run", "app.cell", "run", "<b>").check().out == "<p>&lt;b&gt;<b></p>\n"


def test_a_violation_stops_the_build():
    done = call_soma("build", ROOT / "examples/pricing-paper/app.cell", "-o", "dist")
    assert done.code == 1
    assert "error: violated: after('executed', state != 'cancelled')" in done.err
    assert not Path("dist").exists()


@pytest.mark.slow
def test_a_violation_that_verify_has_found_stops_the_build():
    Path("app.cell").write_text(
        """cell A {
            memory { stock: Map<String, Int> [persistent] }
            rule "never negative" for n in stock { n >= 0 }
            on take_one() { stock.set("tea", (stock["tea"] ?? 0) - 1) }
        }"""
    )
    assert call_soma("verify", "app.cell").code == 1
    done = call_soma("build", "app.cell", "-o", "dist")
    assert done.code == 1
    assert "error: violated: never negative" in done.err
