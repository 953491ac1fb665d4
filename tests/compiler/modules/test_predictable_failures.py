"""`soma check` warns of code whose failure or wrong result is evident from the source."""

from pathlib import Path

import pytest

from somac.cli import run_command
from somac.frontend.catalogue.builtins import BUILTINS
from somart import std
from somart.core.errors import SomaError

pytestmark = pytest.mark.slow

PROGRAM = """type Name = String [max_length(3)]
cell type User { name: Name, age: Int [ge(0)] = 0 }
cell type Draft { name: String }
cell Main {
    memory { users: Map<Int, User>  names: List<Name> }
    on f(%s) [POST "/f"] { %s }
}
"""


@pytest.mark.parametrize(
    ("body", "codes"),
    [
        ("map(rows, row => { row })", ["A483"]),
        ("enumerate(rows) |> map((i, row) => { i })", ["A483"]),
        ("match len(rows) { 0 -> (), size -> { size } }", ["A483"]),
        ("map(rows, row => ({ row }))", []),
        ("map(rows, row => { row.age })", []),
        ("map(rows, row => {\n row\n })", []),
        ('agg(rows, "age")', ["A484"]),
        ('agg(rows, "age", "name")', ["A484"]),
        ('rows |> agg("name", r => r.age)', ["A484"]),
        ('agg(rows, "name", "age:mode")', ["A484"]),
        ('agg(rows, "name", "count", "age")', ["A484"]),
        ('agg(rows, "name", r => r.age, "count", "age:max")', []),
        ("try { take(rows) }.error", ["A484"]),
        ("rows |> take()", ["A484"]),
        ('replace("a", "b")', ["A484"]),
    ],
)
def test_blocks_and_calls(project, body, codes):
    assert project.write({"main": PROGRAM % ("rows: List<User>", body)}).codes() == codes


def test_fix_keeps_the_value_of_a_block_and_adds_a_measure(project):
    checks = 'test "fixed" { assert f() == [{ key: 7, count: 2 }] }'
    project.write({"main": PROGRAM % ("", "[7, 7] |> agg(x => { x })") + checks})
    assert run_command(["fix"]) == 1, "only the author knows whether a record is meant"
    assert project.codes() == ["A483"]
    fixed = Path("main.cell").read_text()
    assert 'agg(x => { x }, "count")' in fixed
    project.write({"main": fixed.replace("{ x }", "x")})
    assert "1 passed" in project.soma("test")


def _needs_more(function, count):
    """Return whether a builtin rejects `count` arguments of every simple type."""
    for value in ([], "", {}, 1):
        try:
            function(*[value] * count)
        except SomaError:
            continue
        return False
    return True


def test_the_required_arguments_are_those_of_the_runtime():
    for name, builtin in BUILTINS.items():
        function = getattr(std, f"{name}_", None) or getattr(std, name, None)
        if builtin.effects or builtin.min_args or builtin.lambda_only:
            continue
        if not callable(function):  # the compiler generates its code
            continue
        required = builtin.required_args
        assert all(_needs_more(function, count) for count in range(required)), name
        assert required or not _needs_more(function, 0), name


LATE = "422 from the slot"


@pytest.mark.parametrize(
    ("params", "body", "status"),
    [
        ("name: String", "users.set(next_id(), { name })", LATE),
        ("name: String", "names.append(name)", LATE),
        ("name: String", "let user = { name, age: 1 }  users.set(1, user)", LATE),
        ("draft: Draft", "users.set(1, { age: 1, ...draft })", LATE),
        ("draft: Draft", "users.set(next_id(), { name: draft.name })", LATE),
        ("draft: Draft", 'users.set(next_id(), { ...draft, name: "a" })', 200),
        ("name: Name", "users.set(next_id(), { name })", 422),
        ("user: User", "users.set(1, user)", 422),
        ("name: String", "name = slice(name, 0, 3)  names.append(name)", 200),
        ("name: String", 'let n = len(name)  require n < 4 else 400 "no"  names.append(name)', 400),
    ],
)
def test_stored_input_gets_a_warning_exactly_if_the_slot_rejects_it(project, params, body, status):
    request = 'send_request("POST", "/f", { json: { name: "too long" } })'
    is_late = status == LATE
    checks = f"""test "status" {{
        let response = {request}
        assert response.status == {422 if is_late else status}
        let quotes_value = contains(to_json(response), "too long")  // as only validation does
        assert (response.status == 422 && !quotes_value) == {str(is_late).lower()}
    }}"""
    project.write({"main": PROGRAM % (params, body) + checks})
    assert project.codes() == (["A485"] if is_late else [])
    assert "1 passed" in project.soma("test")


@pytest.mark.parametrize("command", ["check", "test", "verify"])
def test_a_command_takes_the_directory_of_a_project(project, command):
    project.write({"main": PROGRAM % ("", "1") + 'test "one" { assert f() == 1 }'})
    assert run_command([command, "."]) == 0
