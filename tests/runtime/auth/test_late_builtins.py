"""Newer builtins do not shadow names in existing programs."""

import pytest

from somac.check import check
from somac.cli.commands import invoke
from somac.frontend.catalogue.builtins import BUILTINS
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.errors import SomaError
from tests.runtime.auth.served_programs import Served


def result(text: str) -> object:
    served = Served(text)
    return served.app.call("A", "run")


def test_a_handler_shadows_a_builtin_of_the_same_name() -> None:
    text = """
    cell A {
        on hash_password(p: String) { "mine " + p }
        on run() { [hash_password("x"), "y" |> hash_password, sign_out()] }
    }
    cell B { on sign_out() { "of another cell" } }
    """
    assert result(text) == ["mine x", "mine y", "of another cell"]
    program = load_text(text).program
    assert program is not None
    assert check(program, Manifest()) == ()


def test_a_variable_shadows_a_late_builtin() -> None:
    assert result("cell A { on run() { let sign_in = x => x + 1  sign_in(1) } }") == 2
    assert result("cell A { on run() { let sign_out = 5  sign_out } }") == 5


LATE = sorted(name for name, builtin in BUILTINS.items() if builtin.late)


@pytest.mark.parametrize("name", LATE)
def test_programs_can_shadow_every_late_builtin(name: str) -> None:
    text = f"""
    cell A {{
        on {name}(a: String, b: String) {{ "mine {{a}}{{b}}" }}
        on run() {{
            let a = "1"
            [{name}("x", "y"), "x" |> {name}("y"), "{{{name}(a, a)}}"]
        }}
    }}
    """
    assert result(text) == ["mine xy", "mine xy", "mine 11"]
    assert result(f"cell A {{ on run() {{ let {name} = x => x + 1  {name}(1) }} }}") == 2
    assert result(f"cell A {{ on run() {{ let {name} = 5  {name} + 1 }} }}") == 6


@pytest.mark.slow
def test_password_builtins() -> None:
    text = """
    cell A {
        on run() {
            let kept = hash_password("tea")
            let same = kept == hash_password("tea")
            let wrong = ["Tea", ""] |> map(p => check_password(p, kept))
            [check_password("tea", kept), same, wrong, check_password("tea", ()),
                try { check_password("tea", "tea") }.error == ()]
        }
    }
    """
    assert result(text) == [True, False, [False, False], False, False]


@pytest.mark.parametrize("call", ["hash_password(1)", "sign_in(())", 'sign_in("a", [1])'])
def test_wrong_types_are_rejected(call: str) -> None:
    with pytest.raises(SomaError, match="takes the"):
        result(f"cell A {{ on run() {{ {call} }} }}")


@pytest.mark.slow
def test_only_tests_get_cheap_password_hashes(tmp_path) -> None:
    text = 'cell A { on run() { split(hash_password("tea"), "$")[1] } }'
    (tmp_path / "app.cell").write_text(text + ' test "t" { assert run() == "2" }')
    assert invoke(["test", str(tmp_path / "app.cell")]) == 0
    assert result(text) == "16384"
