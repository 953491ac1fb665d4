"""Terms, which say how a value is put together from other values.

    on hook_url(path: String) { { url: "{API}/{path}" }.url }

    Part(Entries({"url": Joined([Literal("https://…"), Literal("/"), Parameter(…)])}), "url")

Terms form a graph, which has cycles for loops, recursion and slots. `term_graph.py` builds it, and
`texts.py` and `origins.py` evaluate queries on it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from ..frontend import nodes as n
from ..resolve.code.bodies import Body


class Step(Enum):
    """A selector other than the name of a field or the position of an item."""

    ANY = auto()  # any item of a List, or any value of a Map
    KEY = auto()  # any key of a Map
    CONTENT = auto()  # ends a path: all text at any depth, in any order
    SPELLING = auto()  # ends a path: the text with its literals as they are written


class Term:
    """A node of the graph. Only a `Source` is equal to another term than itself."""


@dataclass(frozen=True)
class Applied:
    """Selects the result of a lambda for an argument, or without one for any of its arguments.

    If the lambda was passed to a helper, `argument` is a term of that helper in its `call`.
    """

    argument: Term | None = None
    call: Invocation | None = None


@dataclass(frozen=True)
class Except:
    """Selects any entry but these. It only precedes `CONTENT`, and includes the computed keys."""

    names: frozenset[str | int]


KEYS = "keys"
"""Selects a written field of this name, and no computed entry, as `.keys` would else be those."""

Selector = str | int | Step | Applied | Except
Path = tuple[Selector, ...]


class Provider(Enum):
    CLIENT = auto()  # an argument of a served handler
    COMMAND_LINE = auto()  # an argument of another entry point, as for `soma run`
    SERVER = auto()  # what a node adds to a request: its user, its IP address and its own URL
    IMPORT = auto()  # the rows of a slot that no handler writes
    OUTSIDE = auto()  # something that the compiler cannot follow, such as another system
    NOBODY = auto()  # `()`, or an absent field


@dataclass(frozen=True)
class Source(Term):
    """A value that the program has not made. A message needs only one `name` of each provider."""

    provider: Provider
    name: str = field(default="", compare=False)


ABSENT = Source(Provider.NOBODY)


@dataclass(eq=False)
class Marked(Term):
    """A value with the place where the program has it, which is usually an expression.

    With a `slot`, the value is all its rows by their keys, as `node` reads them. A `Later` marks
    each argument that its job receives, a `Handler` the error with which it fails as a job, and a
    `Param` what a client passes for it.
    """

    value: Term
    body: Body
    node: n.Node
    slot: n.Slot | None = None
    builtin: str = ""
    """The name of the builtin that `node` calls, if it does."""


class Origin(NamedTuple):
    """The part at `path` of a marked value."""

    mark: Marked
    path: Path

    def overlaps(self, part: Path) -> bool:
        """Return whether this may contain the part at another path, or may lie within it."""
        for own, other in zip(self.path, part, strict=False):
            if isinstance(own, Except):
                return other not in own.names
            if own is Step.CONTENT:
                return True
            is_any = Step.ANY in (own, other) and Step.KEY not in (own, other)
            if own != other and not is_any:
                return False
        return len(self.path) >= len(part)


@dataclass(eq=False)
class Literal(Term):
    text: str


OWN = Literal("x")
"""Stands for text that the program or its operator provides, but does not spell out."""


@dataclass(eq=False)
class Scalar(Term):
    """A value whose type has no room for arbitrary text, such as a number or a date.

    `is_numeric` also holds for a List of numbers.
    """

    value: Term
    is_numeric: bool


@dataclass(eq=False)
class Choice(Term):
    options: list[Term]


@dataclass(eq=False)
class Joined(Term):
    """Strings or Lists, one after the other."""

    parts: Sequence[Term]


@dataclass(eq=False)
class Replaced(Term):
    """A String that has `new` in place of each match of a pattern."""

    template: Term
    pattern: re.Pattern[str]
    new: Term


@dataclass(eq=False)
class Derived(Term):
    """The result of an operation that may put any text of its operands anywhere."""

    operation: str
    operands: Sequence[Term]


@dataclass(eq=False)
class Response(Term):
    """What the host at `address` returns. It is that host's choice, and may quote the `request`."""

    address: Term
    request: Sequence[Term]


RESPONSE = Source(Provider.OUTSIDE, "a response")
ERROR = Source(Provider.OUTSIDE, "an error")
QUOTING = "quoting"
"""The operation that makes an error, which may quote any value of the code that has failed."""


@dataclass(eq=False)
class Entries(Term):
    """A record, a Map or a List, which also has those entries of `base` that it does not replace.

    `others` are the values at unknown positions, or under one of the computed `keys`.
    """

    known: Mapping[str | int, Term] = frozendict()
    others: Sequence[Term] = ()
    keys: Sequence[Term] = ()
    base: Term | None = None


@dataclass(eq=False)
class Merged(Term):
    """The entries of `second`, and those of `first` that it may lack."""

    first: Term
    second: Term


@dataclass(eq=False)
class Part(Term):
    """A part of a value. Each part of its `CONTENT` is all of that."""

    whole: Term
    selector: Selector


@dataclass(eq=False)
class Shared(Term):
    """What any call may have stored. `load` evaluates the code that stores it."""

    load: Callable[[], Term]


@dataclass(eq=False)
class Parameter(Term):
    """A parameter of a body or a lambda. `arguments` is what all of its callers pass."""

    arguments: Shared
    default: Term = ABSENT


@dataclass(eq=False)
class Function(Term):
    parameters: Sequence[Parameter]
    result: Term


@dataclass(eq=False)
class Invocation(Term):
    """The result of one call of a known function, which `load` evaluates."""

    load: Callable[[], Function]
    arguments: Sequence[Term]


@dataclass(eq=False)
class IndirectArgument(Term):
    """The argument of a call of a computed lambda, provided that `callee` may be `function`."""

    argument: Term
    callee: Term
    function: Function


def unmarked(term: Term) -> Term:
    """Return a term without its marks, to see what it is made of."""
    while isinstance(term, Marked):
        term = term.value
    return term


def list_of(*items: Term) -> Term:
    """Return a List that has any number of such items, in any order."""
    return Entries(others=items)


def item_of(items: Term) -> Term:
    return Part(items, Step.ANY)
