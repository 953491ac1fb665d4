"""Probes for each builtin in the catalogue: its example in the manual, and generated calls."""

from collections.abc import Iterator
from decimal import Decimal
from itertools import product

from somac.frontend.catalogue.builtins import Builtin, Effect
from somac.reference.entries import entries
from somac.reference.page import ROWS, SETTING
from tests.compiler.prove.model_probes import Probe
from tests.compiler.prove.real_node import CELL

# With a route, clients could call no probe.
DECLARATIONS = (
    SETTING.replace("Desk", CELL).replace('POST "/login", public, ', "")
    + "    face { signal login(email: String) }"
)

_OUTSIDE = {
    Effect.NETWORK: "it needs a peer",
    Effect.READ_FILE | Effect.WRITE_FILE: "it needs files",
    Effect.SLEEP | Effect.WORKER: "it waits for a timer or a thread",
    Effect.SESSION: "it needs an HTTP request",
}
_DYNAMIC = [None, True, 0, -3, 2, 2.5, Decimal("-1.25"), "", "7", "a", "2028-01-31"]
_DYNAMIC += [[], [2, 1], [{"a": 1}], {"a": 1}]
_SOME = [None, -3, 2, 2.5, Decimal("-1.25"), "a", [{"a": 1}], {"a": 1}]
_FEW = [None, 2, "a", [{"a": 1}]]
_TYPED = {
    "Int": [-3, 2],
    "Decimal": ["-1.25"],
    "String": ["a", "7"],
    "Date": ["2028-01-31", "2027-03-01"],
    "DateTime": ["2028-01-31T23:00:00.000456Z"],
    "List<Int>": [[2, 1, 2], []],
}
_LAMBDAS = ("x => x", "x => x == 2")


def exclusion(builtin: Builtin) -> str:
    """Return why a builtin has no probes, or "" if it must have some."""
    if builtin.name in ("is_type", "is_a"):
        return "`check` rejects it for a record"
    if builtin.name == "issue_token":
        return "it needs a signing key"
    if builtin.name == "hand_over":
        return "it needs a workflow"
    return next((reason for effects, reason in _OUTSIDE.items() if builtin.effects & effects), "")


def example_probe(builtin: Builtin) -> Probe:
    example = entries()[builtin.name].example.replace("Desk", CELL)
    rows = " ".join(ROWS.split()) if "rows" in example else ""
    return Probe("", [()], f"{rows} {example}", is_generated=True)


def dynamic_probes(builtin: Builtin, is_thorough: bool = False) -> Iterator[Probe]:
    """Yield calls whose arguments have the type Any. Longer calls get fewer values."""
    for count in _counts(builtin):
        names, values = "abc"[:count], (_DYNAMIC, _DYNAMIC, _SOME, _FEW)[count - is_thorough]
        params, calls = ", ".join(f"{x}: Any" for x in names), list(product(values, repeat=count))
        yield Probe(params, calls, f"{builtin.name}({', '.join(names)})", is_generated=True)
    if builtin.lambda_only or builtin.family == "queries":
        for function in _LAMBDAS:
            calls = [(value,) for value in _DYNAMIC]
            yield Probe("a: Any", calls, f"{builtin.name}(a, {function})", is_generated=True)


def typed_probes(builtin: Builtin) -> Iterator[Probe]:
    """Yield calls with each combination of declared types, for which the model is more exact."""
    counts = (count for count in _counts(builtin) if count in (1, 2))
    for types in (types for count in counts for types in product(_TYPED, repeat=count)):
        names = "ab"[: len(types)]
        params = ", ".join(map("{}: {}".format, names, types))
        calls = list(product(*map(_TYPED.get, types)))
        yield Probe(params, calls, f"{builtin.name}({', '.join(names)})", is_generated=True)


def _counts(builtin: Builtin) -> range:
    most = 3 if builtin.max_args is None else min(builtin.max_args, 3)
    return range(builtin.min_args, most + 1)
