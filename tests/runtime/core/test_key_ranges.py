"""Key ranges and tuple keys: their encoding, and that a range never changes a query's result."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import ops
from somart.core.model.query import KEY, Comparison
from somart.core.txn.slots.key_ranges import string_bounds
from somart.core.values.tuple_keys import decode_key, encode_key, first_component

STRINGS = st.text('\0 !a"(\ud7ff\ue000\U0010ffff', max_size=3)
INTS = st.integers(-120, 120) | st.integers(1 - 10**26, 10**26 - 1)
KEYS = st.tuples(INTS, STRINGS, INTS).map(list)


@given(KEYS, KEYS, st.integers(0, 2))
def test_the_encoding_keeps_values_and_order(a, b, shared):
    b[:shared] = a[:shared]
    assert decode_key(encode_key(a)) == a
    assert (encode_key(a) < encode_key(b)) == (a < b) == ops.tuple_lt(a, b)
    assert first_component(encode_key(a)) == (encode_key(a[:1])[:-1], a[0])


@settings(max_examples=200)
@given(STRINGS, st.sampled_from(["==", "<", "<=", ">", ">=", "starts_with"]), STRINGS)
def test_string_bounds_are_exact(key, op, bound):
    bounds, _ = string_bounds([Comparison(KEY, op, bound)])
    order = "<" if key < bound else ">" if key > bound else "="
    holds = key.startswith(bound) if op == "starts_with" else order in op
    assert (bounds.low <= key and (bounds.high is None or key < bounds.high)) == holds


@pytest.fixture
def output_of(soma_on):
    def run(body, command="run", key="(Int, String, Int)", more=""):
        memory = f"memory {{ s: Map<{key}, Int> [persistent] {more} }}"
        return soma_on(f"cell A {{ {memory} on run() {{ {body} }} }}", command).output.strip()

    return run


CONDITIONS = [
    *(f"k[0] {op} 9" for op in ("==", "<", "<=", ">", ">=")),
    *(f'k[0] == -1 && k[1] {op} "a"' for op in ("==", "<", "<=", ">", ">=")),
    *(f'k {op} (9, "a")' for op in ("==", "<", "<=", ">", ">=")),
    'k >= (9, "a", 2) && k <= (10, "", 2)',
    'k.get(0) == 10 && starts_with(k[1], "a")',
    'k[1] == "a" && k[0] == 9 && k[2] > 1',
    "k[2] == 2",
    "k[0] > 9.5",
    "k[0] == any_string",
    "k[0] >= 9 && k[1] < any_int",
    "k > cursor",
]


@pytest.mark.slow
def test_a_range_gives_the_result_of_a_scan(output_of):
    compare = "".join(
        f"""print(try {{ s.keys |> filter(k => {test}){end} }}
              == try {{ all |> filter(k => {test}){end} }})\n"""
        for test in CONDITIONS
        for end in ("", " |> take(2)")
    )
    output = output_of(f"""
        for a in [10, 9, -1, -10] {{ for b in ["", "a", "a b", "b"] {{ for c in [1, 2] {{
            s.set((a, b, c), c) }} }} }}
        let all = s.keys + []
        let cursor = (9, "a", 1)
        let any_string = from_json(to_json("x"))
        let any_int = from_json("1")
        {compare} first(all)""")
    assert output.splitlines() == ["true"] * 2 * len(CONDITIONS) + ['[-10, "", 1]']


def test_explain_shows_the_range(output_of):
    plan = output_of("s.keys |> filter(k => k[0] == 1 && k[2] == 3)", "explain")
    assert "reads the keys with key[0] == 1 and key[2] == 3\n" in plan
    plan = output_of('s.keys |> count(k => starts_with(k, "a"))', "explain", "String")
    assert 'counts the keys with starts_with(key, "a")' in plan


@pytest.mark.parametrize("key", ['"1/a/2"', '(1, "a")', '("1", "a", 2)', "(1, (), 2)"])
def test_a_key_of_the_wrong_shape_is_an_error(output_of, key):
    output = output_of(f"s.get(from_json(to_json({key})))")
    assert "a key of slot 's' is (Int, String, Int), got" in output


def test_invariants_and_batches_see_components(output_of):
    body = """s.set((1, "a", 1), 1)
        each 1 k in s.keys { s.set(k, (s.get(k) ?? 0) - 2) }"""
    output = output_of(body, more="invariant (s.get(_key) ?? 0) >= 0")
    assert "violated on 's' after set([1, \"a\", 1])" in output


def test_keys_of_an_earlier_type_are_reported(output_of):
    output_of('s.set("old", 1)', key="String")
    assert "is Map<(Int, String, Int), Int> now (1 row)" in output_of("s.keys")


PAGES = [
    "ROWS.values",
    "ROWS.keys",
    'ROWS.keys |> filter(k => k >= "2")',
    "ROWS.values |> filter(r => r.odd == 1)",
    'ROWS.values |> filter(r => r.odd == 1) |> sort_by("n", "desc")',
]


@pytest.mark.slow
def test_an_offset_reads_only_its_rows_and_gives_the_result_of_a_scan(output_of):
    compare = "".join(
        f"""let all = ({rows}) + []
        print(try {{ {rows} |> drop(at.skip) |> take(most) }}
            == try {{ all |> drop(at.skip) |> take(most) }})\n""".replace("ROWS", "t")
        for rows in PAGES
    )
    body = f"""for i in range(0, 300) {{ t.set(i, {{ n: i, odd: i % 2 }}) }}
        for skip in from_json("[-1, 7, 400, 99999999999999999999, null]") {{
            let at = {{ skip: skip }}
            for most in from_json("[0, 3, -1, null]") {{ {compare} }} }}"""
    more = "t: Map<String, Map>"
    assert output_of(body, more=more).split() == ["true"] * 20 * len(PAGES) + ["null"]
    plans = output_of(body, "explain", more=more)
    assert plans.count("reads the first at.skip + most") == len(PAGES)
