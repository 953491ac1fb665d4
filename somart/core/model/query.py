"""The conditions and steps of a query, from the planner to the stores (design/storage.md).

Columns are written as in `index_spec.py`, such as `.created:Int desc`. The compiler and the runtime
describe a pipeline in these terms, the one to plan it and the other to find that plan.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import lru_cache, reduce
from typing import Any, Final, Literal, NamedTuple

Columns = tuple[str, ...]

KEY, INT_KEY, TUPLE_KEY = "|key:String", "|key|int:Int", "|key:List"
"""The columns of a whole key. No index has `TUPLE_KEY`."""
WHOLE_KEYS = frozenset((KEY, INT_KEY))
DESCENDING = " desc"
SEARCH_WORDS = "search_words"
"""The function in the expression of a column that has the words of some fields."""

Operator = Literal[
    "==",
    "!=",
    "<",
    "<=",
    ">",
    ">=",
    "in",
    "starts_with",
    "present",
    "absent",
    "all ==",
    "all starts_with",
    "has substring",
    "",
]
EQUAL: Final = "=="
UNEQUAL: Final = "!="
IN: Final = "in"
PREFIX: Final = "starts_with"
PRESENT: Final = "present"
RESIDUAL: Final = ""
"""The operator of a test that selects no range."""
ABSENT: Final = "absent"
"""`== ()` as a bound, so that it uses the same index as the other bounds of its column."""
ALL_EQUAL: Final = "all =="
ALL_PREFIXES: Final = "all starts_with"
"""Each value in a List is, or begins, an item. The store intersects their ranges with another."""
SEARCH_OPERATORS: tuple[Operator, ...] = PREFIX, ALL_EQUAL, ALL_PREFIXES
"""The comparisons that a `text_search` makes with the column of its words."""
SUBSTRING: Final = "has substring"
"""Part of a String. It selects no range, but a database can skip the rows that lack it."""
UNIT_TESTS: dict[Operator, Operator] = {PRESENT: UNEQUAL, ABSENT: EQUAL}
BOUNDS: tuple[Operator, ...] = ("<", "<=", ">", ">=", PREFIX, PRESENT, ABSENT)

Connective = Literal["&&", "||"]


class Criterion(NamedTuple):
    """A comparison without its operand, which is all that a plan depends on."""

    column: str
    op: Operator


class Comparison[Operand](NamedTuple):
    """A comparison of a column with an operand that is the same for all rows.

    An operand is an expression in the compiler. At run time it is a value, its position in a list,
    or its SQL.
    """

    column: str
    op: Operator
    operand: Operand

    @property
    def criterion(self) -> Criterion:
        return Criterion(self.column, self.op)


class Junction[Operand](NamedTuple):
    """All (`&&`) or any (`||`) of several conditions."""

    op: Connective
    parts: tuple[Condition[Operand], ...]


class Split[Operand](NamedTuple):
    """One of two conditions, as a `test` that is the same for all rows decides."""

    test: Operand
    then: Condition[Operand]
    otherwise: Condition[Operand]

    @property
    def branches(self) -> tuple[Condition[Operand], Condition[Operand]]:
        return self.then, self.otherwise


type Condition[Operand] = Comparison[Operand] | Junction[Operand] | Split[Operand] | bool | None
"""What a filter requires of a row. None is unknown, as in SQL: only the filter's lambda decides."""

Clause = tuple[Comparison[Any], ...]
"""Comparisons that must all hold."""
Criteria = tuple[Criterion, ...]
"""A clause without its operands."""
Clauses = list[Clause]
"""A condition in disjunctive normal form: all comparisons of some clause hold."""
Template = tuple[tuple[Comparison[int], ...], ...]
"""Clauses that have, in place of each operand, its position in a list."""
UNIT = 0
"""The position of `()`, with which every list of operands begins."""

OPAQUE: Comparison[Any] = Comparison("", RESIDUAL, None)
"""Stands for a part of a condition that only the program's own lambda can evaluate."""
ALWAYS: Clauses = [()]
NEVER: Clauses = []
UNKNOWN: Clauses = [(OPAQUE,)]

_MOST_CLAUSES = 64  # the normal form can grow exponentially


def template_of(clauses: Iterable[Iterable[Comparison[Any]]]) -> tuple[Template, list[Any]]:
    """Split clauses into a template and its operands."""
    operands: list[Any] = [None]
    numbered = [
        [Comparison(x.column, x.op, placed(x.operand, operands)) for x in clause]
        for clause in clauses
    ]
    return tuple(map(tuple, numbered)), operands


def placed(value: Any, operands: list[Any]) -> int:
    """Add an operand to a list, and return its position."""
    if value is None:
        return UNIT
    operands.append(value)
    return len(operands) - 1


def bound(clause: Iterable[Comparison[Any]], operands: Sequence[Any]) -> Clause:
    """Return a clause of a template with its operands."""
    return tuple([Comparison(x.column, x.op, operands[x.operand or UNIT]) for x in clause])


def both(left: Clauses, right: Clauses) -> Clauses:
    """Return the clauses of `left && right`."""
    if len(left) * len(right) > _MOST_CLAUSES:
        right = UNKNOWN
    return [a + b for a in left for b in right]


def either(left: Clauses, right: Clauses) -> Clauses:
    """Return the clauses of `left || right`."""
    found = left + right
    if () in found:
        return ALWAYS
    is_open = any(all(x.op in (RESIDUAL, UNEQUAL) for x in clause) for clause in found)
    return UNKNOWN if is_open and len(found) > 1 else found


def combined(op: Connective, parts: Iterable[Clauses]) -> Clauses:
    """Return the clauses of a junction, given those of its parts."""
    return reduce(both, parts, ALWAYS) if op == "&&" else reduce(either, parts, NEVER)


def equalities(clauses: Sequence[Clause]) -> dict[str, Any]:
    """Return the operand of each `==` that all clauses share, by its column."""
    shared = (x for x in clauses[0] if all(x in other for other in clauses[1:])) if clauses else ()
    return {column: operand for column, op, operand in reversed([*shared]) if op == EQUAL}


def within(clauses: Clauses, readable: Clauses) -> Clauses:
    """Return a query's clauses, narrowed by those of its read policies.

    The policies test each row that is read, so whatever selects no range is left out.
    """
    if readable is ALWAYS or not can_narrow(clauses, readable):
        return clauses
    pairs = ((own, _further(own, other)) for own in clauses for other in readable)
    return [own + more for own, more in pairs if more is not None]


def can_narrow(clauses: Clauses, readable: Clauses) -> bool:
    """Return whether the clauses are few enough for `within` to combine them."""
    return len(clauses) * len(readable) <= _MOST_CLAUSES


def covers(clauses: Clauses, readable: Clauses) -> bool:
    """Return whether `within` combines the clauses, and all parts of `readable` select ranges."""
    return can_narrow(clauses, readable) and not any(OPAQUE in clause for clause in readable)


def leaves_nothing_out(clauses: Clauses, readable: Clauses) -> bool:
    """Return whether `covers` holds, and the operands too let `within` keep all of `readable`."""
    if not covers(clauses, readable):
        return False
    # Of two equalities on one column, the second is dropped even if they cannot be compared.
    for clause in (own + other for own in clauses for other in readable):
        equal = [(column, value) for column, op, value in clause if op in (EQUAL, IN)]
        columns = [column for column, _ in equal]
        if not all(_is_comparable(value) for column, value in equal if columns.count(column) > 1):
            return False
    return True


def _is_comparable(operand: Any) -> bool:
    """Return whether Python's equality is that of the language for an operand or its items."""
    values = operand if type(operand) is list else [operand]
    return all(value is None or type(value) in (str, int, bool) for value in values)


def _further(own: Clause, other: Clause) -> Clause | None:
    """Return the comparisons that `other` adds to `own`, or None if they contradict each other."""
    fixed = {column: value for column, op, value in own if op == EQUAL and not has_items(column)}
    added = []
    for comparison in other:
        column, op, value = comparison
        if op in (EQUAL, IN) and column in fixed:
            values = value if op == IN and type(value) is list else [value]
            if _is_comparable([fixed[column], *values]) and fixed[column] not in values:
                return None
        elif op != RESIDUAL:
            added.append(comparison)
            if op == EQUAL and not has_items(column):
                fixed[column] = value
    return tuple(added)


class Alternatives(NamedTuple):
    """The columns that only some alternatives of a read policy compare.

    Those of `t.owner == user || t.assignee == user` are `personal`, since each alternative selects
    the rows of one caller. Those of `t.open || t.owner == user` are `common`.
    """

    personal: Columns = ()
    common: Columns = ()

    def beside(
        self, clauses: Clauses, readable: Clauses, is_unit: Callable[[Any], bool]
    ) -> Clauses:
        """Return the part of `readable` that selects ranges together with a query's `clauses`.

        A query with a key of its own keeps its ranges, or it would need an index for each
        alternative. A search has no ranges by which to notice that the caller has few rows.
        """
        if not (self.personal or self.common):
            return readable
        if any(is_searched(x.column) for clause in clauses for x in clause):
            return _without(readable, self.common)
        if all(any(_is_key(x, is_unit) for x in clause) for clause in clauses):
            return _without(readable, (*self.personal, *self.common))
        return readable

    def of_caller(self, clauses: Clauses, readable: Clauses) -> Clauses:
        """Return clauses for the caller's rows, which a query may read instead of its `clauses`.

        There are none if its filters could fail for a row that its own ranges leave out.
        """
        own = _without(readable, self.common)
        is_personal = all(any(x.column in self.personal for x in clause) for clause in own)
        if not is_personal or any(map(_may_fail_outside, clauses)):
            return NEVER
        return [tuple(x for x in clause if x != OPAQUE) for clause in own]


def merged_alternatives(of_policies: Iterable[Alternatives]) -> Alternatives:
    """Return the alternatives of all read policies of a slot."""
    personal: Columns = ()
    common: Columns = ()
    for alternatives in of_policies:
        personal += alternatives.personal
        common += alternatives.common
    return Alternatives(personal, tuple(column for column in common if column not in personal))


def _is_key(comparison: Comparison[Any], is_unit: Callable[[Any], bool]) -> bool:
    column, op, operand = comparison
    has_few_values = column.endswith((":Bool", ":Variant"))
    return op in (EQUAL, IN) and not has_few_values and not is_unit(operand)


def _may_fail_outside(clause: Clause) -> bool:
    """Return whether a test that may fail precedes the first equality of a clause."""
    for column, op, _ in clause:
        if op == RESIDUAL or is_untyped(column) or is_computed(column):
            return any(x.op in (EQUAL, IN) for x in clause)
        if op in (EQUAL, IN):
            break
    return False


def _without(clauses: Clauses, columns: Columns) -> Clauses:
    """Return clauses that leave the comparisons of some columns to the policies."""
    distinct: Clauses = []
    for clause in clauses:
        if any(x.column in columns for x in clause):
            clause = (*(x for x in clause if x.column not in columns and x != OPAQUE), OPAQUE)
        if clause not in distinct:
            distinct.append(clause)
    return clauses if distinct == clauses else distinct


StepName = Literal[
    "filter",
    "sort",
    "reverse",
    "map",
    "flatten",
    "drop",
    "take",
    "whole",
    "count",
    "exists",
    "distinct",
    "tally",
    "fold",
    "search",
    "stream",
]


class Step(NamedTuple):
    """One operation of a pipeline.

    * "filter", "sort", "reverse", "map", "flatten", "drop" and "take" pass items on. "whole" is
      any other operation that needs all of them first.
    * "count", "exists", "distinct", "tally" (a count per value) and "fold" end a pipeline.
      So do "search", a loop that may stop early, and "stream", a download.

    `columns` are those that it sorts by, maps to or groups by, if an index can have them.
    An `untyped` sort derives its order from the values. `any_order` means that the order of the
    items does not affect the result. The store can evaluate a fold that has a `packed` column.
    """

    name: StepName
    columns: Columns = ()
    untyped: bool = False
    any_order: bool = False
    packed: str = ""


class Shape(NamedTuple):
    """A query without its operands. It identifies a plan among those of a slot."""

    steps: tuple[Step, ...]
    clauses: tuple[Criteria, ...]

    def normalized(self) -> Shape:
        """Return the shape with `Step("map")` for a map to the column "", which has that plan."""
        steps = (step if any(step.columns) else step._replace(columns=()) for step in self.steps)
        return Shape(tuple(steps), self.clauses)


def head_length(steps: Sequence[Step]) -> int:
    """Return how many leading steps select and order rows, so that an index can replace them."""
    is_sorted_by_values = False
    for at, step in enumerate(steps):
        if step.name not in ("sort", "reverse") and (step.name != "filter" or is_sorted_by_values):
            return at
        is_sorted_by_values |= step.untyped
    return len(steps)


def countable(clauses: Clauses, steps: Sequence[Step], unit: Any = None) -> Clauses:
    """Return a clause with one `!=` as the ranges around its operand, if the rows are counted.

    A page would lose its order that way. `unit` is the operand that stands for `()`.
    """
    if len(clauses) != 1 or not steps or steps[-1].name != "count":
        return clauses
    if any(step.name != "map" for step in steps[head_length(steps) : -1]):
        return clauses
    equal = tuple(x for x in clauses[0] if x.op in (EQUAL, IN))
    match [x for x in clauses[0] if x.op not in (EQUAL, IN)]:
        case [Comparison(column, "!=", value)] if value is not unit and not is_untyped(column):
            return [
                (*equal, Comparison(column, "<", value)),
                (*equal, Comparison(column, ">", value)),
                (*equal, Comparison(column, ABSENT, unit)),
            ]
    return clauses


def with_step[T](steps: tuple[T, ...], new: T, name: Callable[[T], StepName]) -> tuple[T, ...]:
    """Append a step. A reversal moves before the maps at the end, so that an index can do it."""
    at = len(steps)
    while at and name(new) == "reverse" and name(steps[at - 1]) == "map":
        at -= 1
    return (*steps[:at], new, *steps[at:])


def late_selection(steps: Sequence[Step]) -> tuple[int, int, int]:
    """Return where the first maps start, where they end, and where the filters and sorts after
    them end. Those can move before the maps, so that an index serves them.
    """
    start = end = head_length(steps)
    while end < len(steps) and steps[end].name == "map":
        end += 1
    return start, end, end + head_length(steps[end:])


def undirected(column: str) -> str:
    return column.removesuffix(DESCENDING)


def opposite(columns: Iterable[str]) -> Columns:
    """Return the columns of the reverse order."""
    return tuple(undirected(c) if c.endswith(DESCENDING) else c + DESCENDING for c in columns)


def carried_columns(columns: Columns) -> Columns:
    """Return the columns of an index that follow the row's key, and so do not affect its order."""
    for at, column in enumerate(columns):
        if undirected(column) in WHOLE_KEYS:
            return columns[at + 1 :]
    return ()


@lru_cache(maxsize=1024)  # The planner compares each index with each clause.
def ordering_columns(columns: Columns) -> Columns:
    """Return the columns of an index as they would be if it carried none."""
    if not (carried := carried_columns(columns)):
        return columns
    *leading, key = columns[: -len(carried)]
    return (*leading,) if key == KEY else (*leading, key)  # ties are in the order of `KEY` anyway


def is_state(column: str) -> bool:
    return column.endswith("|state:String")


def has_items(column: str) -> bool:
    return "|items" in column


def is_computed(column: str) -> bool:
    return column.startswith("|expr(")


def is_searched(column: str) -> bool:
    """Return whether a column has the words for `text_search`."""
    return column.startswith(rf'|expr("[\"call\",\"{SEARCH_WORDS}\"')


def is_untyped(column: str) -> bool:
    return column.endswith(":Any")


def is_shard_column(column: str, shard_fields: Collection[str]) -> bool:
    """Return whether a column is the first component of a tuple key, or a field that equals it."""
    name, _, declared = column.removesuffix(" desc").rpartition(":")
    is_field = name.startswith(".") and name[1:] in shard_fields
    return declared in ("Int", "String") and (is_field or name == "|key(0)")


def key_columns(components: Sequence[str]) -> Columns:
    """Return the columns of a tuple key whose components have these types."""
    types = ("Int" if one == "Int" else "String" for one in components)
    return tuple(f"|key({at}):{one}" for at, one in enumerate(types))
