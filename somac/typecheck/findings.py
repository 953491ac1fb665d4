"""What the checker finds out about a program, for diagnostics and for code generation."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple

from ..frontend import nodes as n
from ..frontend.source import Span
from ..frontend.text_edits import Edit
from ..resolve.code.scopes import Var
from .conversions import Conversion
from .model import Type

MismatchKind = Literal["A341", "A370", "A371"]
FIELD: Final = "A341"
MISMATCH: Final = "A370"
ABSENT: Final = "A371"
CONDITION, UNRELATED, UNORDERED = "A440", "A442", "A443"
ERROR_RESULT, INEXHAUSTIVE, ERASING_SPREAD, RECORD_TEST = "A444", "A445", "A446", "A447"
UNTYPED_WIRE, RESETTING_PATCH, ENUM_IN_URL = "A463", "A465", "A466"
NOT_STORED = "A492"
COUNTED_FIELDS, UNUSABLE_ARGUMENT = "A499", "A501"
ARGUMENT_AS_TEXT, INVALID_LITERAL = "A502", "A503"


class Mismatch(NamedTuple):
    """A type error. `kind` is its code: FIELD, MISMATCH or ABSENT."""

    kind: MismatchKind
    span: Span
    message: str
    fix: str
    cause: int = 0
    unknown_name: str = ""
    suggestion: str | None = None
    edits: tuple[Edit, ...] = ()


class Trap(NamedTuple):
    """Code that does not do what it appears to, and the type that decides it.

    A trap without a `message` depends on a dynamic value, and is not reported.
    """

    code: str
    node: n.Node
    type: Type
    message: str = ""
    fix: str = ""
    edits: tuple[Edit, ...] = ()
    is_unchecked_name: bool = False  # whether a lost type lets any name pass for a field


class ComputedName(NamedTuple):
    """An argument of `builtin` that names a field of `record`, and is not a literal.

    It may also be a wire name, and any other name fails at run time.
    """

    builtin: str
    record: str
    wire_names: Mapping[str, str]  # by field
    is_measure: bool


@dataclass(eq=False, repr=False)
class NodeFacts:
    """The facts about nodes, by their id. When a node is typed again, the last time counts.

    `narrowed` values are present only because of a test, and `total` matches must find an arm.
    """

    types: dict[int, Type] = field(default_factory=dict)
    expected: dict[int, Type] = field(default_factory=dict)  # what a value is used as
    conversions: dict[int, Conversion] = field(default_factory=dict)
    first_conversions: dict[int, Conversion] = field(default_factory=dict)  # before those
    last_conversions: dict[int, Conversion] = field(default_factory=dict)  # after them
    traps: dict[int, dict[str, Trap]] = field(default_factory=dict)
    operands: dict[int, Type] = field(default_factory=dict)  # the `x` before `x += e`
    assigned: dict[int, Type] = field(default_factory=dict)  # the `x` after it, or of `for x`
    annotations: dict[int, Type] = field(default_factory=dict)  # the declared type of that `x`
    variables: dict[int, dict[Var, Type]] = field(default_factory=dict)  # at a step or an `undo`
    narrowed: set[int] = field(default_factory=set)
    total: set[int] = field(default_factory=set)
    raising: set[int] = field(default_factory=set)  # see `ProgramTypes.raises`
    properties: dict[int, str] = field(default_factory=dict)  # see `ProgramTypes.field_access`
    computed_names: dict[int, ComputedName] = field(default_factory=dict)
    stored_calls: set[int] = field(default_factory=set)  # of lambdas that a step has stored
    named_rows: dict[int, tuple[n.Expr, ...]] = field(default_factory=dict)  # untyped, by a name
    sent: set[int] = field(default_factory=set)  # the values that leave the program
    too_deep: set[int] = field(default_factory=set)  # nested too deeply to be typed

    def reset(self, node: n.Node) -> None:
        self.conversions.pop(id(node), None)
        self.first_conversions.pop(id(node), None)
        self.last_conversions.pop(id(node), None)
        self.traps.pop(id(node), None)
        self.computed_names.pop(id(node), None)
        self.named_rows.pop(id(node), None)
        self.total.discard(id(node))
