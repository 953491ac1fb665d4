"""What earlier releases accepted, and this one does not, gives an error that says what to do."""

from pathlib import Path

import pytest

from somac.cli.source_commands.new import starters
from tests.support.commands import call_soma

PROGRAM = 'cell A { on run() { 7 / 2 } }\ntest "half" { assert run() == 3.5 }\n'
COMMANDS = ["check", "run", "test", "verify", "build", "serve", "fix", "access", "explain", "doc"]
COMMANDS += ["openapi", "simulate", "migrate --check app.cell", "deploy docker"]
REMOVED_COMMANDS = ["lint", "describe", "props", "ast", "tokens", "parse", "init", "replay"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("app.cell").write_text(PROGRAM)


@pytest.mark.parametrize("manifest", ["", 'edition = "2028"', '[package]\nedition = "2028"'])
def test_edition_2028_is_valid_and_optional(manifest):
    Path("soma.toml").write_text(manifest)
    assert call_soma("check", "app.cell", "--strict").check().output == "✓ All checks passed.\n"
    assert call_soma("run", "app.cell").check().output == "3.5\n"


@pytest.mark.parametrize("template", starters())
def test_a_new_project_states_no_edition(template):
    call_soma("new", "shop", "--template", template).check()
    assert "edition" not in Path("shop/soma.toml").read_text()


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("section", ["", "[package]\n"], ids=["top level", "package"])
def test_edition_2027_is_an_error_that_names_the_upgrade_step(command, section):
    Path("soma.toml").write_text(f'{section}edition = "2027"\n')
    done = call_soma(*command.split(), "app.cell")
    assert done.code == 1, done
    assert 'edition "2027" is no longer supported' in done.output
    assert "run `soma fix` of Soma 0.8" in done.output
    assert Path("app.cell").read_text() == PROGRAM


def test_an_unknown_edition_is_rejected():
    Path("soma.toml").write_text('[package]\nedition = "2099"\n')
    done = call_soma("run", "app.cell")
    assert done.code == 1
    assert "unknown edition '2099'" in done.err


@pytest.mark.parametrize("command", REMOVED_COMMANDS)
def test_a_removed_command_is_a_usage_error(command):
    done = call_soma(command, "app.cell")
    assert done.code == 2
    assert f"No such command '{command}'" in done.err


@pytest.mark.parametrize(
    ("words", "option"),
    [
        ("run app.cell --record", "--record"),
        ("run app.cell --jit", "--jit"),
        ("--stdlib lib check app.cell", "--stdlib"),
        ("fix app.cell --accept-changes", "--accept-changes"),
    ],
)
def test_a_removed_option_is_a_usage_error(words, option):
    done = call_soma(*words.split())
    assert (done.code, done.out) == (2, "")
    assert f"No such option: {option}" in done.err


def test_the_help_lists_no_removed_command():
    shown = call_soma("--help").check().out
    assert "Rarely needed" not in shown
    assert "\n  bus " in shown
    assert [name for name in REMOVED_COMMANDS if f"\n  {name} " in shown] == []


CELL_KIND = "this kind of cell no longer exists"
FACE_ITEM = "a face no longer has `given` or `tool`"
ASSERTIONS = "`rules` and single assertions no longer exist"
BLOCK = "`cost`, `runtime` and `protocol` no longer exist"


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("cell agent A { on f() { 1 } }", CELL_KIND),
        ("cell property audited { rules { implies [persistent] } }", CELL_KIND),
        ('cell backend disk { rules { native "sqlite" } }', CELL_KIND),
        ("cell checker strict { }", CELL_KIND),
        ("cell builtin extra { }", CELL_KIND),
        ('cell A { face { tool find(q: String) "searches" } }', FACE_ITEM),
        ("cell A { face { given limit: Int } }", FACE_ITEM),
        ("cell A { cost { tokens: 100 } }", BLOCK),
        ("cell A { runtime { emit go() } }", BLOCK),
        ("protocol Sale { roles: buyer = A }", BLOCK),
        ("cell test T { rules { assert 1 == 1  assert 2 == 2 } }", ASSERTIONS),
        ("cell test T { assert 1 == 1\n    assert 2 == 2\n}", ASSERTIONS),
        ('cell test T { rules { property "p" forall x: Int in 0..2 ensures x < 2 } }', ASSERTIONS),
        ("cell A { on f() [record] { 1 } }", "'record' has no effect"),
        ('cell A { on f() { think("why") } }', "undefined function: think"),
        ("cell A { on f() { zeros(2, 2) } }", "undefined function: zeros"),
    ],
)
def test_a_removed_construct_is_one_located_error(source, message):
    Path("app.cell").write_text(source)
    done = call_soma("check", "app.cell")
    assert done.code == 1
    assert done.output.count("error: ") == 1
    assert f"error: {message}" in done.output
    assert "--> app.cell:1:" in done.output


@pytest.mark.parametrize("command", ["check", "run", "test", "build", "verify"])
def test_a_native_handler_is_an_error_that_names_idiv(command):
    Path("app.cell").write_text(
        "cell A { on half(n: Int) [native] { n / 2 } on run() { half(7) } }"
    )
    done = call_soma(command, "app.cell")
    assert done.code == 1
    assert "write `idiv(a, b)` where `/` divided Ints" in done.output
    assert "--> app.cell:1:" in done.output


NATIVE_BUILTINS = {
    "buffers no longer exist": "buffer buffer_f buf_get buf_set buf_get_f buf_set_f",
    "write a Map as a literal": "hashmap",
    "hash maps no longer exist": "hm_get hm_set hm_inc hm_has hm_len",
    "string buffers no longer exist": "strbuf sb_push sb_push_int sb_push_char sb_len sb_finish",
    "use an argument or `read_file`, and `print`": "read_stdin write_str",
    "call it in Python": "sin cos",
    "fold a List with `reduce`": "fold",
}


@pytest.mark.parametrize(("hint", "names"), NATIVE_BUILTINS.items())
def test_a_builtin_of_native_handlers_names_its_replacement(hint, names):
    for name in names.split():
        Path("app.cell").write_text(f"cell A {{ on run() {{ {name}(1) }} }}")
        done = call_soma("check", "app.cell")
        assert f"undefined function: {name}" in done.output
        assert hint in done.output


def test_a_sampled_slot_is_an_error():
    Path("app.cell").write_text("cell A { memory { hits: Map<String, Int> [sampled] } }")
    done = call_soma("check", "app.cell")
    assert done.code == 1
    assert "`[sampled]` no longer exists" in done.output


@pytest.mark.parametrize("command", ["check", "run", "serve", "verify", "build"])
@pytest.mark.parametrize(
    ("manifest", "advice"),
    [
        ('[serve]\ntypes = "loose"', "declare a parameter as `Any`"),
        ('[verify.rules]\nfew = "true"', "write each entry as a `rule` in the cell"),
        ('[verify]\nrules = { few = "true" }', "write each entry as a `rule` in the cell"),
    ],
)
def test_a_removed_key_of_the_manifest_is_an_error(command, manifest, advice):
    Path("soma.toml").write_text(manifest)
    done = call_soma(command, "app.cell")
    assert done.code == 1
    assert advice in done.output
    assert "--> soma.toml:" in done.output


def test_a_manifest_may_say_that_types_are_strict():
    Path("soma.toml").write_text('[serve]\ntypes = "strict"')
    assert call_soma("check", "app.cell", "--strict").check().output == "✓ All checks passed.\n"


def test_a_state_machine_named_rules_has_its_table_in_the_manifest():
    Path("app.cell").write_text("cell A { state rules { initial: a  a -> b } }")
    Path("soma.toml").write_text('[verify.rules]\neventually = ["b"]')
    call_soma("check", "app.cell").check()
    Path("soma.toml").write_text('[verify.rules]\nfew = "true"')
    assert "unknown key `few` in [verify.rules]" in call_soma("check", "app.cell").output
