"""An error at run time is located at the stage of the pipeline that raised it."""

import pytest

from somart import App, SomaError
from somart.core.model.error_location import locate
from tests.support.commands import run_python, run_soma
from tests.support.programs import compile_program, load_program

PROGRAM = """cell A {
    memory { sizes: Map<String, Int> [persistent] }
    on run() [scan] {
        sizes.set("a", 1)
        sizes.set("b", 2)
        let result = %s
            |> filter(n => idiv(6, n - %d) != 0)
            |> map(n => idiv(6, n - %d) * 0 + n)
            |> map(n => idiv(6, n - %d))
            |> sum()
        result
    }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize("source", ["range(1, 3)", "sizes.values"])
@pytest.mark.parametrize("failing", range(3))
def test_an_error_names_the_line_of_its_stage(tmp_path, source, failing):
    zeros = (2 if at == failing else 0 for at in range(3))
    done = run_on_source(tmp_path, PROGRAM % (source, *zeros), "run")
    assert f"app.cell:{7 + failing}:16" in done.err


# The stage that fails is the one whose number is `k`, where the first value has the number 0.
PARTS = ["idiv(6, k)", "idiv(k - 1)", "idiv(k - 2)", "idiv(k - 3)"]
CONTEXTS = [
    "abs(@)",
    "1 + (@)",
    "-(@)",
    '["é€", to_string(@)]',
    '"é€ {k} {@}"',
    'markup("<b>{@}</b>")',
    "return { a: 1, b: @ }",
    "Row { n: @ }",
    "k < 9 && (@) > 0",
    "k > 9 || !((@) > 0)",
    'to_int("x") ?? (@)',
    "if k > 9 { 1 } else if 0 < (@) { 2 } else { 3 }",
    "[if k > 9 { k |> idiv(0) } else { @ }]",
    "while 9 < (@) { }",
    'require 0 < (@) else 400 "no"',
    "match k { x if x < (@) -> 1, _ -> 2 }",
    "match k { 9 -> 1, _ -> @ }",
    "[1] |> map(x => @) |> sum()",
    "[1] |> filter(x => x > 0) |> count(x => x < (@))",
    "map([1], x => { let y = x  y + (@) })",
    "[@, match k { 9 -> 1, _ -> 2 }]",
    "sizes.set(1, @)",
    "sizes.set(1, 1)  [sizes.values |> map(x => x + (@)) |> sum()]",
    "k |> max(@) |> max(1000000000000000000) |> max(2000000000000000000)",
]
HANDLERS = [
    f"on case{at}(k: Int) [scan] {{ {context.replace('@', ' |> '.join(PARTS))} }}"
    for at, context in enumerate(CONTEXTS)
]
NESTED = "\n".join(
    ["cell type Row { n: Int }  cell A { memory { sizes: Map<Int, Int> }", *HANDLERS, "}"]
)
EXPECTED = [(at + 2, text.index(part) + 1) for at, text in enumerate(HANDLERS) for part in PARTS]
LOCATE_IN_PACKAGE = f"""
from app._somart import App, SomaError
from app._somart.core.model.error_location import locate
from app.program import PROGRAM
app = App(PROGRAM)
for at in range({len(HANDLERS)}):
    for k in range({len(PARTS)}):
        try:
            app.call("A", f"case{{at}}", [k])
        except SomaError as error:
            print(locate(error, PROGRAM.source_map)[1:3])
"""


def app_of(source):
    return App(compile_program(load_program(source)))


def failure_position(app, handler, *args):
    with pytest.raises(SomaError) as raised:
        app.call("A", handler, args)
    return locate(raised.value, app.spec.source_map)[1:3]


def run_on_source(folder, source, *args):
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    (folder / "app.cell").write_text(source, "utf-8")
    return run_soma(*args, "app.cell", cwd=folder)


def test_an_error_in_a_nested_pipeline_names_its_stage():
    app = app_of(NESTED)
    cases = ((f"case{at}", k) for at in range(len(HANDLERS)) for k in range(len(PARTS)))
    assert [failure_position(app, *case) for case in cases] == EXPECTED


@pytest.mark.slow
def test_a_built_package_names_the_same_stages(tmp_path):
    built = run_on_source(tmp_path, NESTED, "build")
    assert built.code == 0, built.err
    done = run_python("-c", LOCATE_IN_PACKAGE, cwd=tmp_path / "dist")
    assert done.out.splitlines() == list(map(str, EXPECTED)), done.err


@pytest.mark.parametrize(
    "body",
    [
        "^idiv([1] |> sum(), 0)",
        "[7] |> map(x => 6 |> idiv(x)) |> map(x => 6 |> ^idiv(x))",
        '[from_json("[]") |> _same() |> ^_int() |> abs()] } on _same(x: Any) { x } '
        "on _int(x: Int) { x",
        '[from_json("1") |> ^filter(x => true) |> count(x => true)]',
    ],
)
def test_an_error_is_not_located_at_a_neighbouring_stage(body):
    source = f"cell A {{ on run() {{ {body} }} }}"
    assert failure_position(app_of(source.replace("^", "")), "run") == (1, source.index("^") + 1)


@pytest.mark.slow
def test_a_test_names_the_stage(tmp_path):
    source = 'test "a" {\n let n = abs(1\n |> idiv(0)\n |> abs())\n assert n == 1\n}'
    assert "app.cell:3: |> idiv(0)" in run_on_source(tmp_path, source, "test").err
