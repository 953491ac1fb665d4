"""The law of generics: a helper that hides a type gives a typed one's result, or is reported."""

from functools import cached_property
from random import Random

from somac.check import check
from somac.frontend.base.limits import UNION_MEMBERS
from somac.load import load_text
from somac.manifest import Manifest
from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import SomaError
from tests.support.programs import compile_program
from tests.system.model.laws.value_types import DECLARATIONS, TYPES, expression_of

_OF_ROWS = (
    'sort_by(xs, "key")',
    'sort_by(xs, "key", "desc") |> take(2)',
    'min_by(xs, "key")',
    'max_by(xs, "key")',
    'agg(xs, "key", "n:sum")',
    'agg(xs, "n", "key:max")',
    'group_by(xs, "key").keys',
    'distinct(xs, "key")',
    'xs |> map(x => x["key"]) |> sort()',
    'xs[0]["key"] + 1d',
    'xs[0]["key"] < xs[1]["key"]',
    'select(xs, "key")',
    'sum_by(xs, "key")',
    'sum_by(take(xs, 0), "key")',
    'take(xs, 0) |> map(x => x["key"]) |> sum()',
)
_OF_VALUES = (
    "reverse(xs)",
    "distinct(xs)",
    "sort(xs)",
    "to_json(xs)",
    '"{xs[0]}"',
    "xs[0] == xs[1]",
    "index_of(xs, xs[-1])",
    "group_by(xs, x => x).keys",
    'xs |> map(x => { key: x, n: 1 }) |> agg("key", "n:sum")',
    "enumerate(xs) |> map(pair => pair[1])",
    "first(xs) ?? xs[0]",
)
_USES = ("$", 'sort_by($, "key")', "to_json($)")
"""What the caller does with the result of a helper that only passes its rows on."""
_ROWS = "_rows(count)"
_TWINS = "[_rows(count)[0], { key: _values(count)[0], n: 0 }]"
"""One row twice: as a record, and as a literal without the optional field."""
_TYPED = "on HELPER(xs: List<ITEM>) { BODY }"
_SAME = " on HELPER_same(entries: Map<Int, Int>) -> Map<Int, Int> { entries }"
"""Passes a Map with Int keys on, unless the form declares this handler itself."""
GENERIC_FORMS = {
    "generic": "on HELPER<T>(xs: List<T>) { BODY }",
    "generic record": (
        "on HELPER(typed: List<ITEM>) { let xs = HELPER_page(typed).items BODY } "
        "on HELPER_page<T>(items: List<T>) -> Page<T> { return { items } }"
    ),
    "generic keys": f"{_TYPED} on HELPER_same<K, V>(entries: Map<K, V>) -> Map<K, V> {{ entries }}",
}
FORMS = {
    "accumulator": (
        "on HELPER(typed: List<ITEM>) { let xs = HELPER_index(typed).values BODY } "
        "on HELPER_index(xs: List<ITEM>) { "
        'enumerate(xs) |> reduce({}, (all, x) => { ...all, "{100 + x.index}": x.value }) }'
    ),
    "untyped parameter": "on HELPER(xs: List) { BODY }",
    "untyped variable": "on HELPER(typed: List<ITEM>) { let xs: Any = typed BODY }",
    "untyped result": (
        "on HELPER(typed: List<ITEM>) { let xs = HELPER_all(typed) BODY } "
        "on HELPER_all(xs: List<ITEM>) -> List { xs }"
    ),
    "untyped slot": (
        'on HELPER(typed: List<ITEM>) { held.set("HELPER", typed) HELPER_read() } '
        'on HELPER_read() { let xs = held.get("HELPER") BODY }'
    ),
    "untyped field": (
        "on HELPER(typed: List<ITEM>) { HELPER_read({ ofHELPER: typed }) } "
        "on HELPER_read(box: Box) { let xs = box.ofHELPER BODY }"
    ),
    "passed lambda": (
        "on HELPER(typed: List<ITEM>) { HELPER_apply(xs => BODY, typed) } "
        "on HELPER_apply(f: Any, xs: List<ITEM>) { f(xs) }"
    ),
    "mixed List": "on HELPER(typed: List<ITEM>) { let xs = [typed, 1][0] BODY }",
    "union": (
        "on HELPER(typed: List<ITEM>) { let both = match len(typed) { 0 -> { xs: typed, n: 0 }, "
        "_ -> { xs: typed } } let xs = both.xs BODY }"
    ),
    "large union": (
        "on HELPER(typed: List<ITEM>) { let all = match len(typed) { "
        + "".join(f"{100 + n} -> {{ xs: typed, f{n}: 0 }}, " for n in range(UNION_MEMBERS))
        + "_ -> { xs: typed } } let xs = all.xs BODY }"
    ),
}
"""The ways in which a helper can get its values without declaring their type."""
LIMIT_FORMS = {
    "nested loops": (
        "on HELPER(typed: List<ITEM>) { let xs = [] "
        "for a in [1] { for b in [a] { for c in [b] { for d in [c] { xs = typed } } } } BODY }"
    ),
}
"""The ways in which a limit of the inference loses a type."""


class GenericTrial:
    """Helpers over values of the seed's type, and over rows with such a `key`."""

    def __init__(self, seed):
        rng, self.type = Random(f"generics/{seed}"), list(TYPES)[seed % len(TYPES)]
        samples = rng.sample(TYPES[self.type].samples, len(TYPES[self.type].samples))
        numerals = ["9", "10"] if self.type == "String" else []  # untyped, they sort as numbers
        self.values = [expression_of(self.type, sample) for sample in numerals + samples]
        self.helpers = [(_ROWS, "Row", body, "$") for body in _OF_ROWS]
        self.helpers += [("_values(count)", self.type, body, "$") for body in _OF_VALUES]
        self.helpers += [(_ROWS, "Row", "take(xs, 20)", use) for use in _USES]
        self.helpers += [(_TWINS, "Row", "len(distinct(xs))", "$")]
        self.helpers += [(_ROWS, "Row", "HELPER_same(_numbered()).keys", "$")]

    def _source(self, numbers, form):
        """Return a program in which helper `i` and its caller are on line `i + 1`."""
        lines = []
        for number, (argument, item, body, use) in enumerate(self.helpers):
            helper = form if "on HELPER_same" in form else form + _SAME
            helper = helper.replace("BODY", body).replace("ITEM", item)
            helper = helper.replace("HELPER", f"_helper{number}")
            call = use.replace("$", f"_helper{number}({argument})")
            code = f"{helper} on run{number}(count: Int) {{ {call} }}"
            lines.append(code if number in numbers else "")
        fields = ", ".join(f"of_helper{number}: Any" for number in range(len(self.helpers)))
        rest = f"""
        memory {{ held: Map<String, Any> [persistent] }}
        on _values(count: Int) -> List<{self.type}> {{ take([{", ".join(self.values)}], count) }}
        on _numbered() -> Map<Int, Int> {{ return {{ "10": 0, "9": 1 }} }}
        on _rows(count: Int) -> List<Row> {{
            enumerate(_values(count)) |> map((n, key) => {{ key, n }})
        }}
        }}
        cell type Row {{ key: {self.type}, n: Int, note: String? }}
        cell type Box {{ {fields} }}
        cell type Page<T> {{ items: List<T>, next: Int? }}"""
        return "\n".join(["cell A { " + "\n".join(lines), rest, *DECLARATIONS])

    def results(self, form=_TYPED):
        """Return the result or the error of each helper about which `check` says nothing."""
        numbers = set(range(len(self.helpers)))
        while True:
            program, reported = _checked(self._source(numbers, form))
            assert reported <= numbers, self._source(numbers, form)
            if not reported:
                break
            numbers -= reported
        return _outcomes(program, numbers)

    @cached_property
    def typed_results(self):
        return self.results()

    def mismatch(self, form="generic"):
        """Return the helpers that break the law in this form, or ""."""
        typed = self.typed_results
        hidden = self.results((GENERIC_FORMS | FORMS | LIMIT_FORMS)[form])
        return "".join(
            f"{self.helpers[at]} of {self.type}: typed {typed[at]}, {form} {hidden[at]}\n"
            for at in sorted(typed.keys() & hidden.keys())
            if typed[at] != hidden[at]
        )


def _checked(source):
    """Return a program, and the zero-based lines of its diagnostics."""
    program = load_text(source).program
    # A509 concerns keys such as "values", which the accumulator never has, so it excuses nothing.
    diagnostics = [item for item in check(program, Manifest()) if item.code != "A509"]
    return program, {diagnostic.span.line - 1 for diagnostic in diagnostics}


def _outcomes(program, numbers):
    spec = compile_program(program)
    app = App(spec, StandaloneEngine(None))
    return {number: [_outcome(app, number, count) for count in (2, 20)] for number in numbers}


def _outcome(app, number, count):
    try:
        return repr(app.call("A", f"run{number}", [count]))
    except SomaError as error:
        return f"the error {error}"
