"""Index declarations, as data and as the canonical text that identifies an index.

    .title|lowercase|split(" ")|items:String, .created:Int desc

A column applies steps to a row. The text is stored, so the meaning of a step must never change.

* `.name`: a field. `?.name` gives `()` for `()`.
* `|default(tag, text)`: replaces `()` by a value, encoded as in `storage/value_codec.py`.
  `|field("name", tag, text, required)` has one for an absent field and, if required, for `()`.
* `|key`: the row's key. `|key(1)` is a component of a tuple key, and `|key|int` an Int key.
* `|written`: the time at which the row was written.
* `|lowercase`, `|uppercase`, `|split(" ")`: as the builtins.
* `|items`: each distinct item of a List. At most one column has this step.
* `|rename("old", "new", …)`: maps Strings and the names of variants.
* `|state("table", "initial")`: the state of an entity, whose id must be the row's key. It ends the
  first column, which must be ascending.
* `|expr("json", "revision")`: a pure expression of the row (`row_expression.py`). It is the first
  step. Only the stored form has the revision of the builtins that it calls.

See design/storage.md.
"""

import json
import re
from collections.abc import Mapping
from functools import cache, reduce
from typing import Any, NamedTuple

Step = tuple[Any, ...]
"""A name, followed by arguments that are strings or integers."""

FIELD, OPTIONAL_FIELD, STATE, ITEMS = "field", "field?", "state", "items"
EXPRESSION = "expr"
CASE_CHANGES = {"lowercase": str.lower, "uppercase": str.upper}
"""The steps that change the case of a String. Adding a builtin would rename the indexes on it."""

PACKED = "Packed"
"""The type of a last column that holds the inputs of a fold (`storage/index_folds.py`)."""
UNTYPED = "Any"
"""The type of a column whose comparisons and order depend on the values that it holds."""
UNCHECKED = "Value"
"""The type of a column that is only searched for equal values, which raises no error."""

_STEP = re.compile(r'(\??)\.(\w+)|\|(\w+\??)(?:\(((?:"(?:[^"\\]|\\.)*"|[^")])*)\))?')
_TYPE = re.compile(r":(\w+)( desc)?(, |; |$)")


class Column(NamedTuple):
    """A column of type String, Int, Float, Decimal, Bool, Bytes, Variant, `UNTYPED` or `UNCHECKED`.

    Each type includes `()`. Variants are indexed by name.
    """

    steps: tuple[Step, ...]
    type: str = UNTYPED
    descending: bool = False

    def __str__(self) -> str:
        direction = " desc" if self.descending else ""
        return f"{''.join(map(step_text, self.steps))}:{self.type}{direction}"

    def has(self, step: str) -> bool:
        return any(one[0] == step for one in self.steps)


class IndexSpec(NamedTuple):
    """The `columns` of an index key.

    `checked` are further untyped columns that a query compares. The index records only their
    types, so that it skips no row for which the comparison would fail.
    """

    columns: tuple[Column, ...]
    checked: tuple[Column, ...] = ()

    def __str__(self) -> str:
        return "; ".join(", ".join(map(str, part)) for part in self if part)


def step_text(step: Step) -> str:
    """Return a step as it is written in a column."""
    name, *args = step
    if name in (FIELD, OPTIONAL_FIELD) and len(args) == 1 and re.fullmatch(r"\w+", args[0], re.A):
        return f"{name.removeprefix(FIELD)}.{args[0]}"
    return f"|{name}({json.dumps(args)[1:-1]})" if args else f"|{name}"


def parse_index(text: str) -> IndexSpec:
    """Parse the text of an index. Raises ValueError."""
    parts: tuple[list[Column], list[Column]] = [], []
    at = part = 0
    while at < len(text):
        steps: list[Step] = []
        while found := _STEP.match(text, at):
            optional, field, name, args = found.groups("")
            steps.append((FIELD + optional, field) if field else (name, *json.loads(f"[{args}]")))
            at = found.end()
        if not (found := _TYPE.match(text, at)):
            raise ValueError(f"invalid index {text!r}")
        parts[part].append(Column(tuple(steps), found[1], bool(found[2])))
        at, part = found.end(), part or found[3] == "; "
    return IndexSpec(tuple(parts[0]), tuple(parts[1]))


def partial_row(values: Mapping[str, Any]) -> tuple[Any, Any]:
    """Return a key and a row with only some values, whose columns are those or parts of them."""
    key: Any = []
    row: Any = {}
    for column, value in values.items():
        match _steps_of(column):
            case []:
                row = value
            case [("key", position)]:
                key += [None] * (position + 1 - len(key))
                key[position] = value
            case [("key",), *_]:
                key = value
            case [*owners, (_, name)]:
                reduce(lambda owner, step: owner.setdefault(step[1], {}), owners, row)[name] = value
            case _:  # a policy that lacked the value would hide rows
                raise ValueError(f"{column} is no part of a row or a key")
    return key, row


@cache
def referring_path(column: str) -> tuple[str, ...]:
    """Return a column as a `RuleSpec.referring_path`, or () if it is computed."""
    match steps := _steps_of(column):
        case []:
            return ("_value",)
        case [("key", position)]:
            return (f"_key[{position}]",)
        case [("key",)] | [("key",), ("int",)]:
            return ("_key",)
    return tuple(step[1] for step in steps) if all(step[0] == FIELD for step in steps) else ()


@cache
def _steps_of(column: str) -> tuple[Step, ...]:
    return parse_index(column).columns[0].steps
