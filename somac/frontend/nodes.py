"""The syntax tree: frozen dataclasses, one per construct of the language, each with its span.

Spans do not take part in equality, so that two trees are equal when the programs are.
"""

from __future__ import annotations

from dataclasses import field

from .lazy_dataclass import Frozen
from .source import NOWHERE, Span


class Node(Frozen):
    span: Span = field(default=NOWHERE, kw_only=True, compare=False, repr=False)


# --- expressions ---------------------------------------------------------------------------------


class Hole(Node):
    """`{text}` in a string. `expr` is None when the text is no expression: it stays literal."""

    text: str
    expr: Expr | None = None
    error: str | None = field(default=None, compare=False)  # why it is no expression


class Int(Node):
    value: int  # also "-" directly before a literal


class Float(Node):
    value: float


class Str(Node):
    """A string literal, escapes resolved. `value` is the whole text before interpolation."""

    value: str
    parts: tuple[str | Hole, ...] = ()  # literal text and holes in order; adjacent texts are joined
    triple: bool = False


class Duration(Node):
    milliseconds: int
    text: str = ""  # as written: 1.5s


class Percent(Node):
    value: float
    text: str = ""


class Bool(Node):
    value: bool


class Unit(Node):
    """`()`"""


SCALAR_LITERAL_TYPES: dict[type[Node], str] = {
    Int: "Int",
    Duration: "Int",
    Float: "Float",
    Percent: "Float",
    Str: "String",
    Bool: "Bool",
}


class Name(Node):
    """A bare lower (or contextual keyword) or Upper name. Upper ones are unit variants."""

    name: str


class Lambda(Node):
    param: str
    body: Expr | Block


class Call(Node):
    """`f(a, b)`; an Upper name is a tuple variant."""

    name: str
    args: tuple[Expr, ...]


class Field(Node):
    """`target.name` without parentheses."""

    target: Expr
    name: str


class Method(Node):
    """`target.name(args)`"""

    target: Expr
    name: str
    args: tuple[Expr, ...]


class Propagate(Node):
    """`e?`"""

    value: Expr


class Record(Node):
    """`P { a: 1 }`: a record, or a struct variant when P is one."""

    name: str
    fields: tuple[tuple[str, Expr], ...]


class ListLit(Node):
    items: tuple[Expr, ...]


class Binary(Node):
    """op is one of + - * / % == != < > <= >= && || ??"""

    op: str
    left: Expr
    right: Expr


class Unary(Node):
    """op is ! or - (never - before a number literal)."""

    op: str
    operand: Expr


class Pipe(Node):
    """`left |> right`. The parser has already applied mend 16: `v |> f(a) > 3` is
    Binary(">", Pipe(v, f(a)), 3). `right` is what was written: Call, Name, or anything else,
    which fails at run time with the spec's message."""

    left: Expr
    right: Expr


class IfExpr(Node):
    condition: Expr
    then: Block
    otherwise: Block | IfExpr


class Arm(Node):
    patterns: tuple[Pattern, ...]
    guard: Expr | None
    body: Expr | Block


class Match(Node):
    subject: Expr
    arms: tuple[Arm, ...]


class Try(Node):
    body: Expr


class PythonCall(Node):
    """`[python("invoices:render"), pure, process, timeout(10s)]`: the whole body of a handler.

    `target` is the module and the function, `args` are the handler's parameters, `timeout` is in
    milliseconds, None when the handler names none.
    """

    target: str
    args: tuple[Name, ...] = ()
    pure: bool = False
    process: bool = False
    timeout: int | None = None

    @property
    def module(self) -> str:
        """The part before the colon."""
        return self.target.partition(":")[0]

    @property
    def function(self) -> str:
        """The part behind it; empty when there is none."""
        return self.target.partition(":")[2]


Expr = (
    Int
    | Float
    | Str
    | Duration
    | Percent
    | Bool
    | Unit
    | Name
    | Lambda
    | Call
    | Field
    | Method
    | Propagate
    | Record
    | ListLit
    | Binary
    | Unary
    | Pipe
    | IfExpr
    | Match
    | Try
    | PythonCall
)


# --- patterns of `match` --------------------------------------------------------------------------


class Wildcard(Node):
    """`_`"""


class Binding(Node):
    name: str


class LiteralPattern(Node):
    """Int, Float, Str (never interpolated), Bool, Unit, Duration or Percent."""

    value: Int | Float | Str | Bool | Unit | Duration | Percent


class RangePattern(Node):
    """Both ends included."""

    low: int
    high: int


class PrefixPattern(Node):
    prefix: str
    rest: str


class MapPattern(Node):
    """`{x: p, y}`; a field without pattern binds its own name (Binding)."""

    fields: tuple[tuple[str, Pattern], ...]


class VariantPattern(Node):
    """`V`, `T::V`, `V(p)`, `V { x, .. }`; shape is "unit", "tuple" or "struct"."""

    name: str
    type_name: str | None
    shape: str
    items: tuple[Pattern, ...] = ()
    fields: tuple[tuple[str, Pattern], ...] = ()
    rest: bool = False


Pattern = (
    Wildcard | Binding | LiteralPattern | RangePattern | PrefixPattern | MapPattern | VariantPattern
)


# --- statements ----------------------------------------------------------------------------------


class Let(Node):
    name: str
    value: Expr


class Assign(Node):
    """op is = += -= *= /="""

    name: str
    op: str
    value: Expr


class Return(Node):
    value: Expr


class If(Node):
    condition: Expr
    then: Block
    otherwise: Block | If | None


class For(Node):
    name: str
    iterable: Expr
    body: Block
    loop_bound: int | None = None


class While(Node):
    condition: Expr
    body: Block
    loop_bound: int | None = None


class Each(Node):
    """`each 1000 row in rows { … }`: a transaction for each 1000 items, and one for the `rest`.

    `rest` has the statements that follow in the block, None without any. What runs in transactions
    of its own may run again, and is a lambda to all who ask for variables: it knows values of
    before, and assigns to copies. `step` is given the items of one transaction, under a name that
    no program can write.
    """

    size: int
    iterable: Expr
    step: Lambda
    rest: Lambda | None = None

    @property
    def loop(self) -> For:
        """What one transaction does: the body for each of its items."""
        assert isinstance(self.step.body, Block)
        loop = self.step.body.statements[0]
        assert isinstance(loop, For)
        return loop

    @property
    def following(self) -> Block:
        """The statements of the rest."""
        body = Block(()) if self.rest is None else self.rest.body
        assert isinstance(body, Block)
        return body


class Break(Node):
    pass


class Continue(Node):
    pass


class Ensure(Node):
    condition: Expr


class Refusal(Node):
    """`else 404 "no order {id}"`: what the caller is told when a `require` fails."""

    status: int
    value: Expr


class Require(Node):
    constraint: Constraint
    otherwise: str  # the name or the text after `else`, never evaluated
    refusal: Refusal | None = None  # with a status instead


class Emit(Node):
    """`emit s(args)` or `signal s(args)`"""

    name: str
    args: tuple[Expr, ...]


class ExprStmt(Node):
    value: Expr


class Forever(Node):
    """`tries forever`."""


class Option(Node):
    """`tries 5`, `pause 2s..10min`, `rate 100 per 1min`: what stands behind a stored call."""

    word: str
    value: Expr | Forever
    until: Expr | None = None


class Later(Node):
    """`later f(a, b) [in 3d]`: a call that the transaction stores."""

    name: str
    args: tuple[Expr, ...]
    options: tuple[Option, ...] = ()


class Cancel(Later):
    """`cancel f(a, b)`: takes back what `later` has stored with these arguments."""


Stmt = (
    Let
    | Assign
    | Return
    | If
    | For
    | While
    | Each
    | Later
    | Cancel
    | Break
    | Continue
    | Ensure
    | Require
    | Emit
    | ExprStmt
)


class Block(Node):
    statements: tuple[Stmt, ...]


# Constraints (core 2.7): `!` covers everything that follows it.


class Not(Node):
    operand: Constraint


class AllOf(Node):
    items: tuple[Constraint, ...]


class AnyOf(Node):
    items: tuple[Constraint, ...]


Constraint = Not | AllOf | AnyOf | Expr

# --- declarations --------------------------------------------------------------------------------


class TypeRef(Node):
    """`Int`, `Map<String, Int>`, `a.b`, `Int?`. `name` holds the dotted text; what is `optional`
    may be missing, and is `()` then."""

    name: str
    args: tuple[TypeRef, ...] = ()
    optional: bool = False


class Param(Node):
    """`limit: Int = 20`: the default is a literal, and a text is never interpolated."""

    name: str
    type: TypeRef
    default: Int | Float | Str | Bool | Percent | Duration | None = None

    @property
    def may_be_missing(self) -> bool:
        """Whether a call may leave it out, where nothing else follows."""
        return self.default is not None or self.type.optional


class Annotation(Node):
    """`role(admin, clerk)`: a word in the brackets of a handler that takes names."""

    word: str
    names: tuple[str, ...]


class Handler(Node):
    """`annotations` are the words in brackets as they are written; those with names are among
    `named`, too."""

    name: str
    params: tuple[Param, ...]
    annotations: tuple[str, ...]
    body: Block
    returns: TypeRef | None = None
    named: tuple[Annotation, ...] = ()

    @property
    def least(self) -> int:
        """How many arguments a call has at least: those at the end may be missing."""
        count = len(self.params)
        while count and self.params[count - 1].may_be_missing:
            count -= 1
        return count

    def takes(self, count: int) -> bool:
        """Whether a call may have so many arguments."""
        return self.least <= count <= len(self.params)


class Property(Node):
    """`capacity(500)`, `evict(lru)`. A bare lower name as an argument is a Str."""

    name: str
    args: tuple[Int | Float | Str | Bool | Percent | Duration, ...] = ()


class Slot(Node):
    name: str
    type: TypeRef
    properties: tuple[Property, ...] = ()


class Memory(Node):
    """One `memory` block; its invariants belong to all its slots."""

    slots: tuple[Slot, ...]
    invariants: tuple[Expr, ...] = ()


class Transition(Node):
    """One arrow of a machine; source "*" is any state. A chain has become single arrows."""

    source: str
    target: str
    guard: Expr | None = None
    effect: Block | None = None


class Machine(Node):
    name: str  # an anonymous machine is named after its cell
    type: str | None
    properties: tuple[Property, ...]
    initial: str
    transitions: tuple[Transition, ...]
    explicit_initial: bool = True


LAST_DAY = -1


class Calendar(Node):
    """Times of the day on all days, on `weekdays`, or on a `day` of each month."""

    times: tuple[str, ...]
    weekdays: tuple[str, ...] = ()
    day: int = 0
    zone: str = "UTC"


class Every(Node):
    """With a `calendar` the interval counts nothing and is 0."""

    milliseconds: int
    body: Block
    calendar: Calendar | None = None


class After(Node):
    """With a `state` for each entity that has been in it for so long."""

    milliseconds: int
    body: Block
    state: str | None = None


class Signature(Node):
    """`signal`, `await` or `tool` of a face."""

    kind: str
    name: str
    params: tuple[Param, ...]
    returns: TypeRef | None = None
    capabilities: tuple[tuple[str, tuple[str, ...]], ...] = ()
    description: str | None = None


class Given(Node):
    name: str
    type: TypeRef
    constraints: tuple[Constraint, ...] = ()


class Promise(Node):
    """A text promise has a Str as value and `text` True."""

    value: Constraint
    text: bool = False


class Face(Node):
    declarations: tuple[Signature | Given | Promise, ...]


class Interior(Node):
    cells: tuple[Cell, ...]


class Connect(Node):
    """`connect A.sig -> B`"""

    cell: str
    signal: str
    target: str


class Start(Node):
    cell: str


class Runtime(Node):
    entries: tuple[Emit | Connect | Start | Stmt, ...]


class ScaleEntry(Node):
    """replicas, tolerance, cpu: int; shard, consistency: str; memory, disk: str | int"""

    key: str
    value: int | str


class Scale(Node):
    entries: tuple[ScaleEntry, ...]


class Cost(Node):
    """tokens (count), latency (ms), usd"""

    entries: tuple[tuple[str, int | float], ...]


class VariantDecl(Node):
    """shape "unit", "tuple" (types) or "struct" (fields)."""

    name: str
    shape: str
    types: tuple[TypeRef, ...] = ()
    fields: tuple[tuple[str, TypeRef], ...] = ()


class Variants(Node):
    variants: tuple[VariantDecl, ...]


class RecordFields(Node):
    """The fields of a record type, which is a `cell type` with nothing else in it."""

    fields: tuple[Param, ...]


class NameRule(Node):
    """contradicts, implies, requires, matches [a, b]; mutex_group g (one name)."""

    kind: str
    names: tuple[str, ...]


class CheckRule(Node):
    body: Block


class NativeRule(Node):
    text: str


class Assert(Node):
    value: Expr


class PropertyTest(Node):
    name: str
    variable: str
    type: str
    low: int
    high: int
    count: int | None
    ensures: Expr


Rule = NameRule | CheckRule | NativeRule | Assert | PropertyTest


class Rules(Node):
    """Also asserts and property tests written directly in a cell body (bare=True)."""

    rules: tuple[Rule, ...]
    bare: bool = False


class DataRule(Node):
    """`rule "no order ships unpaid" expr`: what holds of each entity `_id` after every call."""

    name: str
    value: Expr


Section = (
    Face
    | Memory
    | Interior
    | Handler
    | Rules
    | Runtime
    | Machine
    | Every
    | After
    | Scale
    | Cost
    | Variants
    | RecordFields
    | DataRule
)


class Cell(Node):
    """kind: "cell" for a plain one, else agent type property checker backend builtin test."""

    kind: str
    name: str
    sections: tuple[Section, ...]
    type_params: tuple[str, ...] = ()
    agent_options: tuple[tuple[str, str], ...] = ()
    name_span: Span = field(default=NOWHERE, compare=False, repr=False)


class Message(Node):
    """One step of a protocol: `a -> b: msg(x, y)`"""

    sender: str
    receiver: str
    name: str
    args: tuple[str, ...]


class Protocol(Node):
    name: str
    roles: tuple[tuple[str, str], ...]
    messages: tuple[Message, ...]


class Use(Node):
    """`use lib::a` has parts ("lib", "a"); `use "x/y"` has text "x/y"."""

    parts: tuple[str, ...]
    text: str | None = None


class Module(Node):
    """One source file, as parsed."""

    uses: tuple[Use, ...]
    cells: tuple[Cell, ...]
    protocols: tuple[Protocol, ...] = ()
