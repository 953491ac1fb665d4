"""Typed settings: their sources, secrets, and every command that meets them."""

import re
from decimal import Decimal

import pytest

from somac.check import check
from somac.deploy import KINDS, deployment_spec, files_for, on_postgres
from somac.docgen.program_page import program_page
from somac.eval_compiler import Rejected, compile_code
from somac.load import load_text
from somac.manifest import Manifest
from somart.asgi import AsgiApp
from somart.core.base.secret_text import SECRETS
from somart.core.errors import SomaError
from somart.embedded import open_app
from somart.testing import TestApp
from tests.support.commands import python_module
from tests.support.nodes import Server
from tests.support.programs import compile_text

KEY = "sk_live/" + "0123456789" * 9
SHOP = """\
// The provider's key.
setting PAY_KEY: String [secret, min_length(8)]
setting FEE: Int [ge(0)] = 30
setting TAGS: List<String>? [secret]

cell Shop {
    memory { fees: Map<String, Int> [persistent] }
    scale { replicas: 1 }
    on fee() -> Int [GET "/fee"] { FEE }
    on header() -> String { "Bearer {PAY_KEY}" }
    on pay(id: String) [POST "/pay"] { fees.set(id, FEE + len(PAY_KEY)) }
    on parse() [GET "/parse"] { decimal(PAY_KEY) }
    on deny() [GET "/deny"] { fail(400, "bad {PAY_KEY}") }
}
"""
TYPES = 'cell type Mode { variants { Live, Trial = "trial" } }\n'
TYPES += "cell type At { host: String, port: Int = 25 }\n"


@pytest.fixture(autouse=True)
def isolated(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    yield
    SECRETS.clear()


@pytest.fixture
def shop(cell):
    cell('[package]\nname = "app"\n', "soma.toml")
    return cell(SHOP)


def spec_of(source):
    return compile_text(source)


def value_of(declared, expression="X", **options):
    source = f"{TYPES}setting X: {declared}\ncell A {{ on f() {{ {expression} }} }}"
    assert not problems(source)
    with open_app(spec_of(source), None, **options) as app:
        return app.A.f()


def problems(source):
    loaded = load_text(source)
    found = loaded.diagnostics or check(loaded.program, Manifest())
    return [f"{one.severity.name} {one.code}" for one in found if one.severity.name != "NOTE"]


@pytest.mark.parametrize(
    ("declared", "word", "value"),
    [
        ("Int = 3", None, 3),
        ("Int = 3", "", 3),
        ("Int = 3", " 0 ", 0),
        ("Int = 2s", "1.5min", 90_000),
        ("Bool = true", "Off", False),
        ("Bool = false", None, False),
        ("Float = 1", None, 1.0),
        ('Decimal = decimal("0.10")', None, Decimal("0.10")),
        ("Decimal", "0.19", Decimal("0.19")),
        ("String?", None, None),
        ("String?", "", None),
        ("Int? = 1", "", None),
        ("Int? = ()", None, None),
        ('String = "a"', "", ""),
        ('String = ""', None, ""),
        ("List<Int>", "1, 2", [1, 2]),
        ("List<String> = []", '["a,b"]', ["a,b"]),
        ("List<Int> = [1]", "", []),
        ("At", '{"host": "h"}', {"host": "h", "port": 25}),
        ('At = { host: "d" }', None, {"host": "d", "port": 25}),
    ],
)
def test_a_variable_is_read_as_its_type(declared, word, value, monkeypatch):
    if word is not None:
        monkeypatch.setenv("X", word)
    assert repr(value_of(declared)) == repr(value)


def test_a_setting_is_used_like_a_constant(monkeypatch):
    assert value_of("Int [le(N)] = N\nconst N = 2", '[1] |> map(x => "{x + X} {X}")') == ["3 2"]
    assert value_of("Bool = true", "if X { 1 } else { 2 }") == 1
    monkeypatch.setenv("X", "trial")
    assert value_of("Mode = Mode.Live", "X == Trial") is True


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("line", "value"),
    [("export X = é # note", "é"), ('X="a\r\n${B}"', "a\nb"), ("X='#${B}'", "#${B}")],
)
def test_dotenv_files(tmp_path, encoding, line, value):
    (tmp_path / ".env").write_bytes(f"B=b\r\n\r\n# note\r\n{line}".encode(encoding))
    assert value_of("String") == value


def test_precedence_of_sources(cell, monkeypatch):
    cell("X=1", ".env")
    assert value_of("Int = 0") == 1
    monkeypatch.setenv("SOMA_ENV_FILE", str(cell("X=2", "other")))
    assert value_of("Int = 0") == 2
    monkeypatch.setenv("X_FILE", str(cell("3\r\n", "mounted")))
    assert value_of("String") == "3"
    assert value_of("Int", settings={"X": 4}) == 4
    with pytest.raises(SomaError, match="no setting Y"):
        value_of("Int", settings={"Y": 4})


@pytest.mark.parametrize(
    ("content", "error"),
    [
        ('A=1\n\nX="hunter2', r"\.env:3: expected NAME=VALUE"),
        ("X=", "is missing"),
        ("X_FILE=absent", "cannot read 'absent'"),
        ("X=hunter2\nX_FILE=a", "both X and X_FILE"),
        ("X=hunter2", "invalid: expected At"),
        ('X={"hunter2": 1}', "invalid"),
    ],
)
def test_errors_do_not_quote_a_secret(cell, content, error):
    cell(content, ".env")
    with pytest.raises(SomaError, match=error) as raised:
        value_of("At [secret]")
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    "start", [lambda spec: open_app(spec, "data"), lambda spec: AsgiApp(spec).app]
)
def test_all_problems_stop_an_embedded_start(start, tmp_path, monkeypatch):
    monkeypatch.setenv("FEE", "-1")
    with pytest.raises(SomaError, match=r"PAY_KEY .* missing.*\n.*FEE in the environment .* -1"):
        start(spec_of(SHOP))
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
@pytest.mark.parametrize("words", [("serve", "-p", "0"), ("run", "fee")])
def test_all_problems_stop_a_command(soma, cell, shop, tmp_path, words):
    cell("FEE=ten", ".env")
    done = soma(words[0], shop, *words[1:])
    assert (done.code, done.err.count("setting ")) == (1, 2)
    assert not (tmp_path / ".soma_data").exists()


@pytest.mark.slow
def test_a_built_package_neither_contains_nor_shows_a_secret(soma, cell, shop, tmp_path):
    dotenv = cell(f"PAY_KEY={KEY}\nFEE=7\nTAGS={KEY},hunter2", ".env")
    assert soma("build", shop, "-o", "dist", "--backend", "single").code == 0
    dist = tmp_path / "dist"
    assert not any(b"sk_live" in one.read_bytes() for one in dist.rglob("*") if one.is_file())
    assert "python-dotenv" in (dist / "pyproject.toml").read_text()
    (tmp_path / dotenv).rename(dist / ".env")
    server = Server([*python_module("app"), "--verbose"], dist, tmp_path / "data")
    try:
        fee, *errors = map(server.call, ("/fee", "/parse", "/deny"))
    finally:
        server.stop()
    assert fee in (7, {"result": 7})
    assert all("[secret]" in str(one) for one in errors)
    assert "sk_live" not in f"{errors}{server.log}"
    assert re.findall(r"warning: the secret (\w+) is short", server.log) == ["TAGS"]


@pytest.mark.slow
def test_tests_have_their_own_values(soma, cell, shop):
    cell(f"PAY_KEY={KEY}\nFEE=7", ".env")
    cell(
        SHOP
        + """test "assigns" {
        FEE = 1  PAY_KEY = "assigned"  assert fee() + FEE == 2 }
    test "starts afresh" { assert fee() == 30  assert header() == "Bearer from-file" }"""
    )
    assert "PAY_KEY has no value in tests" in soma("test", shop).out
    cell("PAY_KEY=from-file", ".env.test")
    assert "2 passed" in soma("test", shop).out


def test_python_tests_ignore_the_environment(monkeypatch):
    monkeypatch.setenv("FEE", "7")
    with TestApp(spec_of(SHOP), None, settings={"PAY_KEY": "supplied"}) as app:
        assert (app.Shop.fee(), app.Shop.header()) == (30, "Bearer supplied")


@pytest.mark.parametrize(
    ("source", "code"),
    [
        ("setting x: Int", "E055"),
        ("setting X: Int", "E055"),
        ("const X = 1", "E055"),
        ("const Y = X", "E026"),
        ('setting Y: String [secret] = "a"', "E055"),
        ("setting Y: Int = X", "E055"),
        ('setting Y: Int = "a"', "E187"),
        ("setting Y: Int [ge(1)] = 0", "E187"),
        ("setting Y: Int = idiv(now_ms(), 1000)", "E187"),
        ("setting Y: Money", "A449"),
        ("setting Y: Int [secert]", "E460"),
        ('test "t" { Y = 1 }', "E055"),
        ('test "t" { X = "a" }', "A370"),
        ("cell A { on f() -> String { X } }", "A370"),
        ("cell A { on f(X: Int) { 1 } }", "E055"),
        ("cell A { on f() { match 1 { X -> 1  _ -> 2 } } }", "E055"),
        ("cell A { memory { m: Map<String, Int> [capacity(X)] } }", "E055"),
        ("cell A { memory { m: Map<String, Int> invariant _slot_len < X } }", "E055"),
        ('cell A { on _x() { X } rule "r" _x() > 0 }', "E055"),
        (
            "cell A { memory { m: Map<String, Int> [persistent] }"
            " migrate 1 { convert m(n: Int) { X } } }",
            "E393",
        ),
    ],
)
def test_misuse_is_an_error(source, code):
    assert f"ERROR {code}" in problems(f"setting X: Int = 1\n{source}")


@pytest.mark.parametrize("value", ["key", "_key()", "KEY"])
def test_an_unset_variable_is_not_formatted(value):
    source = (
        'setting KEY: String?\ncell A { on _key() { env("K") } on f() { let key = env("K")\n%s } }'
    )
    for use in (f'"Bearer {{{value}}}"', f"to_string({value})"):
        assert "ERROR A455" in problems(source % use)
        assert "ERROR A455" not in problems(source % f'require {value} != () else "no"\n{use}')
    assert problems(source % '"Bearer " + key')


@pytest.mark.slow
@pytest.mark.parametrize(
    ("amount", "code", "shown"),
    [
        ("FEE", 1, "FEE is -1"),
        ('if MODE == "refund" { -1 } else { 1 }', 1, 'MODE is "refund"'),
        ("max(FEE, 0)", 0, "prove"),
        ("TIP", 0, "prove"),
        ("TIP - 1", 1, "TIP is 0"),
    ],
)
def test_verify_does_not_assume_the_default(soma, cell, shop, amount, code, shown):
    cell(f"""setting FEE: Int = 30  setting MODE: String  setting TIP: Int [ge(0)] = 5
    cell A {{
        memory {{ fees: Map<String, Int> [persistent] }}
        rule "not negative" [proved] for fee in fees {{ fee >= 0 }}
        on pay(id: String) {{ fees.set(id, {amount}) }}
    }}""")
    done = soma("verify", shop)
    assert shown in done.out
    assert done.code == code


@pytest.mark.slow
def test_tools_need_no_values(soma, shop):
    for words in (("check",), ("fmt", "--check"), ("simulate", "--seeds", "1")):
        done = soma(words[0], shop, *words[1:])
        assert done.code == 0, done
        assert "setting" not in (done.out + done.err).replace(str(shop), "")


def test_deployment_files_and_documentation_list_them():
    program = load_text(SHOP).program
    facts = deployment_spec(program, Manifest(), "app", "app.cell")
    texts = [
        [*files_for(kind, one).items()]
        for kind in KINDS
        for one in (facts, on_postgres(facts, program))
    ]
    page = program_page(program, "Shop").markdown
    without_settings = re.compile(r"\.dockerignore|-backup\.|-rules\.")  # none runs the program
    for text in (
        page,
        *(text for files in texts for name, text in files if not without_settings.search(name)),
    ):
        assert "PAY_KEY: String [min_length(8)] (required, secret)" in text
        assert "FEE: Int [ge(0)] (default 30)" in text
    assert "The provider's key." in page


def test_eval_reads_settings_but_no_secret():
    request = {"sources": {"app.cell": SHOP}, "cells": ["Shop"], "cell": ""}
    request |= {"variables": [], "write": False, "runtime": "somart"}
    assert compile_code({**request, "code": "FEE"})["python"].count('read("FEE")') == 3
    with pytest.raises(Rejected, match="PAY_KEY is secret"):
        compile_code({**request, "code": "len(PAY_KEY)"})


@pytest.mark.slow
def test_references_of_the_manifest_have_the_same_sources(soma, cell):
    cell('[package]\nname = "a"\n[auth.jwt]\nsecret = "env:SIGNING_KEY"', "soma.toml")
    app = cell('cell A { on f() { issue_token("ann") } }')
    assert "SIGNING_KEY" in soma("run", app, "f").err
    assert "SIGNING_KEY: String (required" in soma("deploy", "systemd", app).out
    cell(f"SIGNING_KEY={KEY}", ".env")
    assert soma("run", app, "f").out.count(".") == 2


@pytest.mark.slow
def test_a_cached_proof_does_not_outlive_the_constraint_that_it_used(soma, cell, shop):
    for least, code in [(0, 0), (-1, 1)]:
        cell(f"""setting FEE: Int [ge({least})] = 30
        cell A {{
            memory {{ fees: Map<String, Int> [persistent] }}
            rule "not negative" [proved] for fee in fees {{ fee >= 0 }}
            on pay(id: String) [POST "/pay"] {{ fees.set(id, FEE) }}
        }}""")
        assert soma("verify", shop).code == code
