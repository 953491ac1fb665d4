"""Each row of the table of builtins agrees with what the runtime does."""

from functools import cache
from itertools import product

import pytest

from somac.frontend.catalogue.builtins import (
    BUILTINS,
    Effect,
    Items,
    builtins_marked,
    items_of,
    parse_row,
)
from somac.frontend.expansion.constant_evaluator import NotConstant, evaluate
from somac.frontend.program import handlers_of
from somac.load import load_text
from somart import App
from somart.core import std
from somart.core.model.index_spec import CASE_CHANGES
from somart.core.rules import formulas
from somart.core.storage import index_expressions
from somart.core.values import type_name
from somart.postgres.store.statements import expressions
from tests.support.programs import compile_program, compile_text

ROWS = "[{ a: 2, b: 5 }, { a: 1, b: 6 }, { a: 3, b: 6 }]"
NUMBERS = "[14, 17, 14, 15]"
STRINGS = [
    "",
    " ",
    "a",
    "Ab",
    " a B ",
    "12",
    "-",
    "%",
    "(",
    "{}",
    "\0",
    "\n",
    "ΑΣ",
    "é😀",
    "a" * 999,
]
TIME = '"2028-03-25T12:00:00Z"'

# The arguments of each builtin that a test can call. A List comes first if the builtin takes one.
ARGUMENTS = {
    name: calls.split(" ; ")
    for names, calls in {
        "file_info": '{ name: "a", content_type: "a/b", content: bytes("tea") } ; ()',
        "to_string to_json type_of": "1.5 ; " + NUMBERS,
        "to_int to_float": '"12" ; "x"',
        "from_json": '"[1]"',
        "decimal": '19.90 ; "1.25", 1, "down"',
        "abs floor ceil sqrt log log10 exp": "2.5",
        "round": "2.5",
        "bnot bit_len sqrt_int": "9",
        "pow min max idiv band bor bxor shl shr gcd range": "2, 7",
        "bit_test bit_set bit_clr bit_next format_number": "6, 1",
        "clamp pow_mod": "2, 3, 5",
        "sum": NUMBERS,
        "len": NUMBERS + ' ; "ab"',
        "concat split starts_with ends_with str_eq hmac": '"a,b", ","',
        "regex_test regex_find regex_find_all regex_split": '"a,b", ","',
        "regex_count regex_match": '"a,b", ","',
        "replace regex_replace": '"a,b", ",", "-"',
        "contains index_of push": NUMBERS + ", 17",
        "lowercase uppercase trim escape_html str_len normalize": '" A<b "',
        "trusted_html external_url": '"/a?b"',
        "collation_key": '" A<b "',
        "text_search": ROWS + ', "6", "b"',
        "sha256 sha512 sha1 md5 base64_encode bytes url_encode url_decode": '"a b"',
        "markup html redirect sse": '"/a"',
        "pad_start pad_end": '"a", 3 ; 7, 3, "0"',
        "media_type": '"a.png"',
        "str_at": '"abc", 1',
        "join": NUMBERS + ', "-"',
        "take drop": f"{NUMBERS}, 2 ; {NUMBERS}, 9",
        "slice": NUMBERS + ", 1, 3",
        "reverse sort enumerate first last": NUMBERS,
        "distinct": f'{NUMBERS} ; {ROWS}, "b"',
        "flatten": "[[1, 2], [3, 4]]",
        "zip": NUMBERS + ", [1, 2, 3, 4, 5]",
        "map": NUMBERS + ", n => n * 10",
        "filter find any all count": NUMBERS + ", n => n > 14",
        "reduce": NUMBERS + ", 0, (total, n) => total + n",
        "without": '{ a: 1 }, "a"',
        "sort_by group_by sum_by avg_by min_by max_by select": ROWS + ', "a"',
        "agg": ROWS + ', "b", "a:sum"',
        "inner_join left_join": ROWS + ', [{ b: 6, c: 1 }, { b: 6, c: 2 }], "b"',
        "format_time": "86400000",
        "parse_time date datetime date_parts": TIME,
        "add_days add_months": TIME + ", 1",
        "days_between": TIME + ', "2028-04-01T12:00:00Z"',
        "base64_decode": '"YQ=="',
        "from_csv": '"a,b\\n1,2"',
        "to_csv": ROWS,
        "hidden_fields": '{ hidden: [{ name: "_seen", value: "a" }] }',
        "display": '[true, false], "UTC"',
        "display_cell": "true, {}",
        "export_cell": "true, {}",
        "notices_in": '{ soma_notice: "tea" }',
        "without_notice": 'html("tea"), { soma_notice: "tea" }',
        "with_notice": 'redirect("/"), "tea"',
        "draw_chart": '"bars", ["a", "b"], [["x", 1]], [["x", "1"]], {}',
        "row_position": '24, [17], ["a"], {}',
        "drop_by_position": ROWS + ', 1, (), ["a"], {}',
        "localize_field": '{ kind: "text", texts: [] }, {}',
        "translate": '"Tea", {} ; "One", "Some", 2, {}',
        "preferred_language": '"de-CH", ["en", "de"]',
        "error_code": '{ code: "ge", errors: [] }',
        "with_error": '{ value: 1, fields: {}, errors: [] }, "taken"',
        "to_uuid": '"0F8FAD5B-D9CB-469F-A165-70867728950E" ; "x"',
        "response": '201, "made"',
        "render": '"a", "b", 1',
        "render_each": ROWS + ', "x"',
        "now_ms today utc_now uuid next_id": "",
        "random": " ; 1, 6",
    }.items()
    for name in names.split()
}
CALLS = [(name, args) for name, calls in ARGUMENTS.items() for args in calls]


@cache
def program_and_app():
    handlers = (f"on call{at}() {{ {name}({args}) }}" for at, (name, args) in enumerate(CALLS))
    program = load_text("cell A {\n" + "\n".join(handlers) + "\n}").program
    return program, App(compile_program(program))


def call_and_result(name, args):
    program, app = program_and_app()
    handler = f"call{CALLS.index((name, args))}"
    return handlers_of(program.cells[0])[handler].body.statements[0].value, app.call("A", handler)


def observed(items, result):
    """Return the strongest claim that a result allows."""
    if type(result) is list and all(result.count(x) <= items.count(x) for x in result):
        return Items.SOME
    if result is None or result in items:
        return Items.ONE
    return Items.EACH if type(result) in (list, dict) and len(result) <= len(items) else Items.NONE


@pytest.mark.parametrize("name", BUILTINS)
def test_each_row_is_checked_or_claims_nothing(name):
    builtin = BUILTINS[name]
    if builtin.effects:
        assert builtin.items is Items.NONE
        assert not builtin.runs_in_index
        assert not builtin.runs_in_compiler
        assert not builtin.runs_early or builtin.effects is Effect.CLOCK
    else:
        assert name in ARGUMENTS or name in (
            "csv_report",
            "new_form",
            "bind_form",
            "redirect_after",
        ), "add arguments for this builtin"


@pytest.mark.parametrize(("name", "args"), CALLS)
def test_a_result_has_the_type_and_the_items_of_its_row(name, args):
    call, result = call_and_result(name, args)
    builtin = BUILTINS[name]
    assert not builtin.result_types or type_name(result) in builtin.result_types
    first = evaluate(call.args[0], program_and_app()[0]) if call.args else None
    expected = observed(first, result) if type(first) is list else Items.NONE
    assert items_of(name, len(call.args)) is expected


@pytest.mark.parametrize(("name", "args"), CALLS)
def test_the_compiler_gets_the_result_of_the_runtime_or_none(name, args):
    call, result = call_and_result(name, args)
    if BUILTINS[name].runs_in_compiler and "=>" not in args:
        assert repr(evaluate(call, program_and_app()[0])) == repr(result)
    else:
        with pytest.raises(NotConstant):
            evaluate(call, program_and_app()[0])


@pytest.mark.slow
def test_each_pure_builtin_gives_a_default_the_value_that_it_has_in_a_handler():
    pure = [f"{name}({args})" for name, args in CALLS if not BUILTINS[name].effects]
    # These need the labels and the catalogues of the compiled program, so they are no constants.
    local = tuple(f"{name}(" for name in builtins_marked("localizes"))
    constants = [call for call in pure if "=>" not in call and not call.startswith(local)]
    source = "\n".join(
        f"""const C{at} = [{call}]
        setting S{at}: List = C{at}
        cell type R{at} {{ x: List = C{at} }}
        cell A{at} {{
            on given(x: List = C{at}) {{
                [x, from_json("{{}}", R{at}).x, S{at}, C{at}]
            }}
        }}"""
        for at, call in enumerate(constants)
    )
    app = App(compile_text(source))
    for at, call in enumerate(constants):
        *defaults, constant = map(repr, app.call(f"A{at}", "given"))
        assert defaults == [constant] * 3, call


def test_an_index_can_call_exactly_the_builtins_that_may_run_in_one():
    rows = {name for name, builtin in BUILTINS.items() if builtin.runs_in_index}
    assert rows == index_expressions.FUNCTIONS.keys() & BUILTINS.keys()
    others = {name for name in index_expressions.FUNCTIONS.keys() - rows if hasattr(std, name)}
    assert others == {"round_places", "add_time", "time_between"}


def test_a_step_of_an_index_agrees_with_the_builtin_of_its_name():
    assert index_expressions.STEPS.keys() & BUILTINS.keys() == {*CASE_CHANGES, "split"}
    assert BUILTINS["split"].runs_in_index
    for name in CASE_CHANGES:
        assert BUILTINS[name].runs_in_index
        assert {"total", "normalizes", "keeps"} <= set(BUILTINS[name].traits)
        for value in (None, *strings()):
            assert index_expressions.STEPS[name](value) == getattr(std, name)(value)


def test_a_lemma_can_call_exactly_the_builtins_that_may_run_in_one():
    rows = {name for name, builtin in BUILTINS.items() if builtin.runs_in_lemma}
    # The `to_int` of a formula is the solver's operator, which rounds down.
    assert rows == formulas.FUNCTIONS.keys() & BUILTINS.keys() - {"to_int"}
    for name in rows:
        for args in string_arguments(name):
            assert formulas.FUNCTIONS[name](*args) == getattr(std, name)(*args), (name, args)


def has_sql(name):
    try:
        expressions.call(name, [expressions.Sql("x")])
    except ValueError:  # any other name is taken for an operator with two operands
        return False
    return True


def test_exactly_the_builtins_that_may_run_in_sql_have_a_translation():
    rows = {name for name, builtin in BUILTINS.items() if builtin.runs_in_sql}
    assert rows == set(filter(has_sql, BUILTINS))


@cache
def strings():
    """Return `STRINGS`, and each character that has a case or is white space, alone and in text."""
    characters = map(chr, range(0x1F000))  # later ones have neither
    special = [x for x in characters if x.lower() != x or x.upper() != x or x.isspace()]
    return [*STRINGS, *special, *(f"{x}a{x}" for x in special)]


def string_arguments(name):
    count = BUILTINS[name].required_args
    return product(strings() if count == 1 else STRINGS, repeat=count)


@pytest.mark.parametrize("name", sorted(builtins_marked("total")))
def test_a_total_builtin_does_not_fail(name):
    if BUILTINS[name].effects:  # it may need a transaction
        assert BUILTINS[name].never_fails
        App(compile_text(f"cell A {{ on f() {{ {name}() }} }}")).call("A", "f")
    else:
        for args in string_arguments(name):
            getattr(std, name)(*args)


@pytest.mark.parametrize("name", sorted(builtins_marked("normalizes")))
def test_a_builtin_that_normalizes_is_idempotent(name):
    function = getattr(std, name)
    for text, *rest in string_arguments(name):
        once = function(text, *rest)
        assert function(once, *rest) == once, f"for {text!r}"


@pytest.mark.parametrize("name", sorted(builtins_marked("keeps")))
def test_a_builtin_that_keeps_its_text_changes_only_case_and_surrounding_space(name):
    for text in strings():
        kept = getattr(std, name)(text)
        assert kept.strip().lower().upper().casefold() == text.strip().lower().upper().casefold()


@pytest.mark.parametrize(("name", "args"), CALLS)
def test_a_result_has_the_traits_of_its_row(name, args):
    _, result = call_and_result(name, args)
    if "natural" in BUILTINS[name].traits:
        assert type(result) is int
        assert result >= 0
    if "splits" in BUILTINS[name].traits:
        assert all(type(part) is str for part in result)


@pytest.mark.parametrize(
    "row",
    ["-", "- late", "--C late"],
    ids=["f 1..1 Int", "f 1..1 Int - late", "f 1..1 Int --C late"],
)
def test_a_row_without_a_column_is_rejected(row):
    with pytest.raises(ValueError, match=r"values to unpack|where it may run"):
        parse_row(f"f(a: Int) -> Int\n    {row}", "core")


@pytest.mark.parametrize(
    ("row", "problem"),
    [
        ("- EIC--", "values to unpack"),
        ("- EIC --- late", "where it may run"),
        ("- EIC- --- late", "where it may run"),
        ("- EIC-- late", "which laws"),
        ("- EIC-- TN late", "which laws"),
        ("- EIC-- total late", "which laws"),
    ],
)
def test_a_row_must_state_each_place_and_each_law(row, problem):
    with pytest.raises(ValueError, match=problem):
        parse_row(f"f(a: Int) -> Int\n    {row}", "core")
