"""A read plan: what a read-only handler will read, as a graph of terms (design/postgres.md).

A term has an operator, a constant `detail`, and the positions of earlier terms as its `inputs`. The
plan only says what to fetch. It may fetch too much, and if it fetches too little, the handler runs
again without it.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from .query import Alternatives, Step

CONSTANT, VARIANT, SETTING, ARGUMENT, CALLER = "const", "variant", "setting", "arg", "caller"
"""The leaves. `CALLER` has the fields of a request, or is `()` for the system."""
CALL, FIELD, LIST, TEXT, IF, AND, OR, NOT = "call", "field", "list", "text", "if", "&&", "||", "!"
"""`CALL` applies the builtin or operator in its detail. `FIELD` has a name or a position."""
UNKNOWN = "unknown"
"""A value that only the handler can compute. As a test, it may be true or false."""

ROW, HAS, STATE, SIZE, QUERY = "row", "has", "state", "size", "query"
"""The reads. The detail starts with a cell's path and the name of a slot or a machine. The first
input is a test without which the read does not happen, and a key may follow.

`QUERY` gives keys, and its detail is a `QueryRead`. Its further inputs are its condition, that of
the policies, whether those apply, and the number of items that it needs.
"""
READS = (ROW, HAS, STATE, SIZE, QUERY)
COMPARE = "compare"
"""In a condition: a `Criterion`, with the operand as the input."""

ITEM = "item"
"""Each item of a query or a List. Whatever depends on it is evaluated for all of them."""
AFTER = "after"
"""The test that an `ITEM` follows a number of others.

With the detail `SLICED`, the others are needed too unless the query is a slice of a `Listing`.
"""
SLICED = "sliced"
COLLECT = "collect"
"""The List of its first input where the second holds, over the `ITEM`s that are the rest."""

SQL_OPERATORS = ("==", "??", "+", "-", "*")
"""The operators whose operands may come from rows, as those of a builtin that runs in SQL may."""
SEARCH_OPERAND = "search_operand"
"""The call that gives an operand of a `text_search`, from its query and a position."""
MOST_TERMS, MOST_LOOPS = 1_000, 5
"""The size and the nesting of a plan, beyond which PostgreSQL would take too long to prepare it."""


class QueryRead(NamedTuple):
    """The `steps` of a query over a `part` of a slot, which are None for a plain scan.

    If it `is_narrowed`, it skips many rows of its ranges when it reads them step by step.
    If it is `ranked_by` a measure and a direction, the items that it needs are groups of a fold.
    The `alternatives` are those of the slot's read policies.
    """

    cell: str
    slot: str
    part: str
    steps: tuple[Step, ...] | None
    is_narrowed: bool = False
    ranked_by: tuple[int | None, bool] | None = None
    alternatives: Alternatives = Alternatives()


class Term(NamedTuple):
    op: str
    detail: Any = None
    inputs: tuple[int, ...] = ()


class Terms(list[Term]):
    """A graph of terms.

    `given` has those that a call's arguments and its caller determine, and `opaque` those that
    depend on an `UNKNOWN`. `loops` has the `ITEM`s on which each term depends.
    """

    def __init__(self, terms: Iterable[Term] = ()) -> None:
        super().__init__()
        self.given: set[int] = set()
        self.opaque: set[int] = set()
        self.loops: list[frozenset[int]] = []
        for term in terms:
            self.add(term)

    def add(self, term: Term) -> int:
        """Append a term, and return its position."""
        position, (op, _, inputs) = len(self), term
        if op not in (*READS, UNKNOWN, COMPARE, ITEM) and self.given.issuperset(inputs):
            self.given.add(position)
        if op == UNKNOWN or (op not in READS and not self.opaque.isdisjoint(inputs)):
            self.opaque.add(position)
        loops = frozenset[int]().union(*(self.loops[at] for at in inputs[op in READS :]))
        if op == COLLECT:
            loops = loops.difference(inputs[2:])
        self.loops.append(loops | {position} if op == ITEM else loops)
        self.append(term)
        return position
