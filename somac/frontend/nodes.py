"""The AST: a frozen dataclass for each construct of the language, with its span.

Equality ignores spans, so two trees are equal if the programs differ only in layout.
"""

from __future__ import annotations

from dataclasses import field
from typing import Any, cast

from somart.core.base.lazy_dataclass import Frozen
lazy from somart.core.values.scalars import Primitive

from .catalogue.operators import MAP_LITERAL as MAP_LITERAL
from .catalogue.operators import MAP_MERGE as MAP_MERGE
from .catalogue.operators import MAP_UPDATE as MAP_UPDATE
from .source import NOWHERE, Span


class Node(Frozen):
    # Each is set by a function that would otherwise search the same tree many times.
    cached_children = cached_nodes = cached_sections = cast("Any", None)
    cached_text = cached_table = cast("Any", None)

    span: Span = field(default=NOWHERE, kw_only=True, compare=False, repr=False)

    @property
    def site(self) -> Span:
        """Where the node's own operation is written. For a pipeline, that is its last stage."""
        return self.span


# --- expressions ---------------------------------------------------------------------------------


class Hole(Node):
    """An interpolation, `{text}`. If `text` does not parse, `expr` is None and it stays literal."""

    text: str
    expr: Expr | None = None
    error: str | None = field(default=None, compare=False)  # why parsing failed
    expects_end: bool = field(default=False, compare=False, repr=False)  # it failed for want of `}`


class Int(Node):
    value: int  # includes a "-" directly before the literal


class Float(Node):
    value: float
    digits: str = field(default="", compare=False, repr=False)  # as written, for `decimal(19.90)`


class Str(Node):
    """A string literal. `value` is its text with escapes resolved, before interpolation."""

    value: str
    parts: tuple[str | Hole, ...] = ()  # literal text and interpolations; adjacent text is merged
    triple: bool = False
    type: TypeRef | None = None  # set if this stands for a type: `from_json(text, List<Row>)`


class Duration(Node):
    milliseconds: int
    text: str = ""  # as written: 1.5s


class Percent(Node):
    value: float
    text: str = ""


class Bool(Node):
    value: bool


class Unit(Node):
    """The unit literal, `()`."""


Literal = Int | Float | Str | Bool | Percent | Duration

SCALAR_LITERAL_TYPES: dict[type[Node], Primitive] = {
    Int: "Int",
    Duration: "Int",
    Float: "Float",
    Percent: "Float",
    Str: "String",
    Bool: "Bool",
}


class Name(Node):
    """An identifier or contextual keyword used as a value. A capitalized one is a unit variant.

    In a loaded program, a slot may be qualified with its cell: "Shop.items".
    """

    name: str


class Lambda(Node):
    """A lambda. It always takes one value.

    In `(a, b) => e`, `param` is "a, b", and the body is a block that first binds `a` and `b` to the
    parts of that value (see `ARGUMENT`).
    """

    param: str
    body: Expr | Block

    @property
    def params(self) -> list[str]:
        return self.param.split(", ")

    @property
    def written(self) -> Expr | Block:
        """The body as it appears in the source."""
        if len(self.params) == 1 or not isinstance(self.body, Block):
            return self.body
        rest = self.body.statements[len(self.params) :]
        if len(rest) == 1 and isinstance(rest[0], ExprStmt) and rest[0].span == self.body.span:
            return rest[0].value
        return Block(rest, span=self.body.span)


CHANNELS = "to"
"""The kind of `Audience` whose `value` is the channels of an event. It grants no access."""


class Audience(Node):
    """Who may see a job or an event. `kind` is "public", "caller", "row" or `CHANNELS`.

    The `value` of a row is the lookup `docs[id]`, or with a `slot` the `doc` of `doc of docs`.
    """

    kind: str
    value: Expr | None = None
    slot: str = ""


_DIGEST_NAMES = {MAP_LITERAL: "map", MAP_UPDATE: "with", MAP_MERGE: "merge"}


class Call(Node):
    """A call, `f(a, b)`. A capitalized name constructs a tuple variant.

    In a loaded program, `name` may be qualified with a cell: "Users.find". Loading also turns
    `x |> f(a)` into the `piped` call `f(x, a)`. Its span is the whole pipe, and its `stage` that of
    `f(a)`. A `bare` stage has no parentheses: `x |> f`.
    """

    name: str
    args: tuple[Expr, ...]
    audience: tuple[Audience, ...] = ()
    machine: str = field(default="", repr=False)
    """The workflow of a `transition`, a `forget` or a run operation that it is lowered to."""
    piped: bool = field(default=False, kw_only=True)
    bare: bool = field(default=False, kw_only=True, compare=False, repr=False)
    stage: Span | None = field(default=None, kw_only=True, compare=False, repr=False)
    is_builtin: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """Whether generated code means the builtin, even if a handler has its name."""

    @property
    def digest_name(self) -> str:
        """The name in digests, which are stored with the data or committed with the program."""
        return _DIGEST_NAMES.get(self.name, self.name)

    @property
    def site(self) -> Span:
        return self.stage or self.span

    @property
    def sugar(self) -> bool:
        """Whether this was written in braces, as a `RecordBuilder` or a `Merge` may be."""
        return not self.piped and self.span.source.text.startswith("{", self.span.start)


class RecordBuilder(Call):
    """An expression that builds a Map or a record from entries.

    `{ a: 1, ...u, b }` is `Merge(MapLit("a", 1), Update(u, "b", b))`. To a pass that does not look
    inside records, each of these is a pure operation on its `args`. Nothing can shadow it.
    """

    @property
    def base(self) -> Expr | None:
        """The value whose other entries the result keeps."""
        return None

    @property
    def entries(self) -> list[tuple[Expr, Expr]]:
        """The keys and their values."""
        written = self.args if self.base is None else self.args[1:]
        return list(zip(written[::2], written[1::2], strict=True))


class MapLit(RecordBuilder):
    """`{ a: 1 }`."""

    name: str = field(default=MAP_LITERAL, kw_only=True)


class Update(RecordBuilder):
    """`{ ...row, a: 1 }`."""

    name: str = field(default=MAP_UPDATE, kw_only=True)

    @property
    def base(self) -> Expr:
        return self.args[0]


class Merge(Call):
    """A spread after other entries, `{ a: 1, ...row }`."""

    name: str = field(default=MAP_MERGE, kw_only=True)


class NamedArgument(Node):
    """`limit: 3` among the arguments of a call. Loading moves the value to its position."""

    name: str
    value: Expr


class Field(Node):
    """A field access, `target.name`."""

    target: Expr
    name: str


INDEX = "[]"
"""The name of the method that `target[key]` calls."""

ARGUMENT = "()"
"""The name of the method that returns one of a lambda's arguments, given its index and their count.
"""


class Method(Node):
    """A method call, `target.name(args)`."""

    target: Expr
    name: str
    args: tuple[Expr, ...]


def is_call(node: Node) -> bool:
    """Return whether a pipe passes its value to `node`, which is `f(…)` or `Cell.f(…)`."""
    if isinstance(node, Method) and isinstance(node.target, Name):
        return node.target.name[0].isupper() and node.name != INDEX
    return isinstance(node, Call)


class Propagate(Node):
    """Error propagation, `e?`."""

    value: Expr


class Record(Node):
    """A record literal, `P { a: 1 }`, or a struct variant if `P` names one."""

    name: str
    fields: tuple[tuple[str, Expr], ...]


class ListLit(Node):
    """A List, `[a, b]`, which may also be written as a tuple, `(a, b)`."""

    items: tuple[Expr, ...]
    is_tuple: bool = False


class Binary(Node):
    """A binary operation. `op` is one of `+ - * / % == != < > <= >= && || ??`."""

    op: str
    left: Expr
    right: Expr


class Unary(Node):
    """A prefix `!` or `-`. A `-` before a number literal is part of the literal instead.

    Until loading expands it, the `...xs` in a List is one too.
    """

    op: str
    operand: Expr


class Pipe(Node):
    """A pipe, `left |> right`.

    An operator after a piped call applies to the pipe's result: `v |> f(a) > 3` is parsed as
    `Binary(">", Pipe(v, f(a)), 3)`. Loading replaces each pipe into a `Call` or a `Name` by a call.
    Of those that remain, only `key |> slot.operation` does not fail at run time.
    """

    left: Expr
    right: Expr


class If(Node):
    """An `if`, which is both a statement and an expression. Without `else`, its value may be `()`.

    `is_operand` says that it was written where a value is expected, which requires an `else`.
    """

    condition: Expr
    then: Block
    otherwise: Block | If | None
    is_operand: bool = False


class RowRange(Node):
    """`row in slot`, `(key, row) in slot` or `old -> row in slot`."""

    key: Name | None
    old: Name | None
    row: Name
    slot: Name


class ForRows(Node):
    """The value of a rule, `for RANGES where guard { body }`. Loading expands it."""

    ranges: tuple[RowRange, ...]
    guard: Expr | None
    body: Block


class Arm(Node):
    patterns: tuple[Pattern, ...]
    guard: Expr | None
    body: Expr | Block


class Match(Node):
    subject: Expr
    arms: tuple[Arm, ...]
    sugar: bool = field(default=False, repr=False)  # an expansion by `shorthands.py`


class Try(Node):
    body: Expr


class PythonCall(Node):
    """The body of a Python handler: `[python("invoices:render"), pure, process, timeout(10s)]`.

    `target` is `module:function`, and `args` are the handler's parameters. `timeout` is in
    milliseconds, or None if the handler sets none.
    """

    target: str
    args: tuple[Name, ...] = ()
    pure: bool = False
    process: bool = False
    timeout: int | None = None

    @property
    def module(self) -> str:
        """The module name in `target`."""
        return self.target.partition(":")[0]

    @property
    def function(self) -> str:
        """The function name in `target`, or "" if it has none."""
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
    | If
    | ForRows
    | Match
    | Try
    | PythonCall
)


# --- patterns of `match` --------------------------------------------------------------------------


class Wildcard(Node):
    """The wildcard pattern, `_`."""


class Binding(Node):
    name: str


class LiteralPattern(Node):
    """A pattern that matches one literal. Strings in patterns are not interpolated."""

    value: Int | Float | Str | Bool | Unit | Duration | Percent


class RangePattern(Node):
    """A range pattern, `low..high`, inclusive at both ends."""

    low: int
    high: int


class PrefixPattern(Node):
    prefix: str
    rest: str


class MapPattern(Node):
    """A Map pattern, `{x: p, y}`. A field without a pattern becomes a `Binding` of its name."""

    fields: tuple[tuple[str, Pattern], ...]


class ListPattern(Node):
    """A List pattern, `[a, b]`. With a `rest`, as in `[a, ...more]`, the List may be longer."""

    items: tuple[Pattern, ...]
    rest: Binding | Wildcard | None = None
    is_tuple: bool = False


class VariantPattern(Node):
    """A pattern such as `V`, `T::V`, `V(p)` or `V { x, .. }`.

    `shape` is "unit", "tuple" or "struct".
    """

    name: str
    type_name: str | None
    shape: str
    items: tuple[Pattern, ...] = ()
    fields: tuple[tuple[str, Pattern], ...] = ()
    rest: bool = False


Pattern = (
    Wildcard
    | Binding
    | LiteralPattern
    | RangePattern
    | PrefixPattern
    | MapPattern
    | ListPattern
    | VariantPattern
)


# --- statements ----------------------------------------------------------------------------------


PARTS = "in parts"
"""The end of the name of a variable whose value a pattern takes apart."""


class Let(Node):
    """A declaration. Loading expands its `pattern`, and that of a `For`, into more of them."""

    name: str
    value: Expr
    type: TypeRef | None = None
    pattern: Pattern | None = None


class Assign(Node):
    """An assignment. `op` is one of `= += -= *= /=`."""

    name: str
    op: str
    value: Expr


class Return(Node):
    value: Expr


class For(Node):
    name: str
    iterable: Expr
    body: Block
    loop_bound: int | None = None
    pattern: Pattern | None = None


class While(Node):
    condition: Expr
    body: Block
    loop_bound: int | None = None


class Each(Node):
    """A batched loop, `each 1000 row in rows { … }`, with one transaction per 1000 items.

    `rest` holds the statements that follow in the block, or is None. They run in a final
    transaction. Because transactions may be retried, `step` and `rest` are lambdas: they capture
    earlier values and assign to copies. `step` receives one batch, in a parameter that no program
    can name.
    """

    size: int
    iterable: Expr
    step: Lambda
    rest: Lambda | None = None

    @property
    def loop(self) -> For:
        """The loop that one transaction runs over its batch."""
        assert isinstance(self.step.body, Block)
        loop = self.step.body.statements[0]
        assert isinstance(loop, For)
        return loop

    @property
    def following(self) -> Block:
        """The statements that follow the loop, as a block."""
        body = Block(()) if self.rest is None else self.rest.body
        assert isinstance(body, Block)
        return body


class Break(Node):
    pass


class Continue(Node):
    pass


class Ensure(Node):
    """An `assert` in a test, or a condition that a lowered workflow relies on."""

    condition: Expr

    @property
    def is_assertion(self) -> bool:
        """Whether it is written `assert`, as in a test."""
        return self.span.text.startswith("assert")


class Refusal(Node):
    """The status and value returned when a `require` fails: `else 404 "no order {id}"`.

    `at` is the input that is to blame, as in `else 409 "Too many." at draft.qty`.
    """

    status: int
    value: Expr
    at: Expr | None = None


class Require(Node):
    constraint: Constraint
    otherwise: str  # the string after `else`, never evaluated
    refusal: Refusal | None = None  # set instead if `else` has a status


class Fail(Require):
    """`fail(404, "no order")`, or a `require` whose constraint is `false`. It never goes on."""


class Emit(Node):
    """A signal emission: `emit s(args)`."""

    name: str
    args: tuple[Expr, ...]
    audience: tuple[Audience, ...] = ()


class ExprStmt(Node):
    value: Expr


class Forever(Node):
    """The `forever` in `tries forever`."""


class Option(Node):
    """A job option, such as `tries 5`, `pause 2s..10min` or `rate 100 per 1min`."""

    word: str
    value: Expr | Forever
    until: Expr | None = None


class Later(Node):
    """`later f(a, b) [in 3d]`, which enqueues a job as part of the transaction."""

    name: str
    args: tuple[Expr, ...]
    options: tuple[Option, ...] = ()
    audience: tuple[Audience, ...] = ()


class Cancel(Later):
    """`cancel f(a, b)`, which cancels the jobs that were enqueued with these arguments."""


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


# In a constraint, `!` applies to everything that follows it.


class Not(Node):
    operand: Constraint


Constraint = Not | Expr

Eager = Literal | Unit | Name | Field | Method | Record | ListLit | Unary | Not | PythonCall
"""The expressions that evaluate each of their operands once, and have no control flow."""

Code = Expr | Stmt | Block | Not
"""What a body executes. Passes match on this and on `Pattern` up to an `assert_never`, so that mypy
names each one that does not handle a new member.
"""

# --- declarations --------------------------------------------------------------------------------


TUPLE = "()"
"""The name of the type of a tuple key, `(Int, String)`. Its `args` are the components."""


class TypeRef(Node):
    """A type such as `Int`, `Map<String, Int>`, `a.b` or `Int?`.

    `name` may contain a dot. A value of an `optional` type may be omitted and is then `()`.
    `constraints` restrict the other values, as in `String [max_length(80)]`.

    Loading turns the `T` of a generic handler into `Any`, and keeps its name in `variable`. It
    turns `Response<T>` into a `Map` whose `body` is `T`.
    """

    name: str
    args: tuple[TypeRef, ...] = ()
    optional: bool = False
    constraints: tuple[Property, ...] = ()
    notes: tuple[tuple[str, str], ...] = field(default=(), compare=False)
    """The words and arguments that `wire_notes.py` has taken from the constraints."""
    variable: str | None = None
    body: TypeRef | None = None


class Was(Node):
    """`was old`: the name under which a declaration is stored. It may be qualified by a cell."""

    name: str


class Param(Node):
    """A parameter or field, `limit: Int = 20`. The default is a literal, never interpolated."""

    name: str
    type: TypeRef
    default: Expr | None = None
    was: Was | None = None

    @property
    def may_be_missing(self) -> bool:
        """Whether a call may omit this argument, provided that it omits all later ones too."""
        return self.default is not None or self.type.optional


class Annotation(Node):
    """An annotation of a handler or a cell, such as `role(admin, clerk)`."""

    word: str
    names: tuple[str, ...]


class Route(Node):
    """A handler annotation such as `GET "/articles/{slug}"`. The path is not interpolated."""

    method: str
    path: str


PAGE, PAGE_PART, BUTTON_POST = "page", "part of a page", "post of a button"
USERS_CHECKS = "checks of a route for users"
"""A part of a page that even a public page calls only for a user."""


class Handler(Node):
    """A handler. `annotations` lists all as written; those with arguments are also in `named`."""

    name: str
    params: tuple[Param, ...]
    annotations: tuple[str, ...]
    body: Block
    returns: TypeRef | None = None
    named: tuple[Annotation, ...] = ()
    routes: tuple[Route, ...] = ()
    was: Was | None = None
    type_params: tuple[str, ...] = ()
    response: TypeRef | None = None  # `-> Response<T>`, for which loading makes `returns` the `T`
    inherited_login: str | None = None  # the rule of its cell that makes a webhook need a user
    page_role: str = field(default="", repr=False)
    """`PAGE`, `PAGE_PART`, `BUTTON_POST` or `USERS_CHECKS`, for a handler made for a page."""

    @property
    def least(self) -> int:
        """The minimum number of arguments. Trailing optional parameters may be omitted."""
        count = len(self.params)
        while count and self.params[count - 1].may_be_missing:
            count -= 1
        return count

    def takes(self, count: int) -> bool:
        """Return whether the handler accepts `count` arguments."""
        return self.least <= count <= len(self.params)


class Property(Node):
    """A property such as `capacity(500)` or `evict(lru)`. Identifier arguments become `Str`."""

    name: str
    args: tuple[Int | Float | Str | Bool | Percent | Duration, ...] = ()
    target: str = field(default="", repr=False)
    """The slot of `references(a -> Cell.slot)`, whose cell loading has taken out of `args`."""
    is_global: bool = field(default=False, repr=False)
    """Whether loading has taken `global` out of the `args` of a `unique`."""
    roles: tuple[Name | Str, ...] = field(default=(), repr=False)
    """Those of `tenant(org, roles(Admin, Member))`."""


class Workflow(Handler):
    """`workflow name(id: String) [properties] { … }` (design/workflow-engine.md).

    Only its blocks contain `Step`, `Undo` and `End`. Loading replaces it by ordinary sections.
    """

    properties: tuple[Property, ...] = ()


class Step(Node):
    """`step name: let result: type = value [options] else error { … }`.

    `kind` is "call", "all", "until" or "sleep", and `value` the call, the condition or the time.
    An "all" makes its call `for item in items`. `sleep until` has `is_deadline`.
    """

    name: str
    kind: str
    value: Expr
    result: Binding | None = None
    type: TypeRef | None = None
    item: Binding | None = None
    items: Expr | None = None
    options: tuple[Option, ...] = ()
    error: Binding | None = None
    otherwise: Block | None = None
    was: Was | None = None
    is_deadline: bool = False


class Undo(Node):
    body: Block


class End(Node):
    """`end state`, or without a state `abort`."""

    state: str | None


class Page(Handler):
    """`page name(org: Int) [GET "/parts"] { … }` (design/web-pages.md).

    Only its blocks contain the nodes below. Loading replaces it by ordinary handlers.
    """


class PageOption(Node):
    """`search(person.name)` or `notice("Sent.")`. A field is a `Str` without parts."""

    word: str
    args: tuple[Str, ...]


class Heading(Node):
    """`heading value`, or `title value` for the whole page."""

    value: Expr
    is_title: bool


class Column(Node):
    """`field`, `field: value` or `"Label": value`."""

    field: str
    label: Str | None
    value: Expr | None


class Show(Node):
    """`show subject { columns }`. The block has `Column`s, and `Button`s that may be in an `If`."""

    subject: Expr
    columns: Block


class History(Node):
    """`history slot[key] { fields }`."""

    subject: Expr
    columns: Block


class Figure(Node):
    """`figure "Label" value`."""

    label: Str
    value: Expr


class PageRows(Node):
    """`[options] for row in source where condition`, in a table, a chart or a lookup."""

    options: tuple[PageOption, ...]
    row: Binding
    source: Expr
    condition: Expr | None


class Table(Node):
    """`table rows to address { columns }`."""

    rows: PageRows
    columns: Block
    address: Expr | None = None


class Chart(Node):
    """`chart rows { columns }`. The first column is the category."""

    rows: PageRows
    columns: Block


class Button(Node):
    """`button "Text" target(args) [options] from row to address`, or the same with `form`.

    `target` is the call without its arguments, which need not be complete.
    """

    text: Str
    target: Expr
    args: tuple[Expr, ...]
    options: tuple[PageOption, ...]
    row: Expr | None
    address: Expr | None
    is_form: bool


class Lookup(Node):
    """`lookup field(params) for row in source { label }`."""

    field: str
    params: tuple[Param, ...]
    rows: PageRows
    label: Expr


class Slot(Node):
    name: str
    type: TypeRef
    properties: tuple[Property, ...] = ()
    was: Was | None = None
    tenant: Property | None = field(default=None, repr=False)
    """Its `tenant(…)` or `no_tenant`, which loading takes out of `properties`."""

    @property
    def all_properties(self) -> tuple[Property, ...]:
        return (*self.properties, self.tenant) if self.tenant else self.properties


class Memory(Node):
    """A `memory` block. Its invariants apply to all of its slots."""

    slots: tuple[Slot, ...]
    invariants: tuple[Expr, ...] = ()
    local: tuple[int, ...] = field(default=(), repr=False)
    """The positions of the invariants that are marked `[local]`."""


class Transition(Node):
    """A state machine transition. The source "*" means any state. Chains are already split."""

    source: str
    target: str
    guard: Expr | None = None
    effect: Block | None = None


class RenamedState(Node):
    """`reported [was flagged]` in a state machine."""

    name: str
    was: Was


class Machine(Node):
    name: str  # an anonymous machine is named after its cell
    type: str | None
    properties: tuple[Property, ...]
    initial: str
    transitions: tuple[Transition, ...]
    explicit_initial: bool = True
    was: Was | None = None
    renamed: tuple[RenamedState, ...] = ()


LAST_DAY = -1


class Calendar(Node):
    """A schedule: `times` of day, either daily, on `weekdays`, or on one `day` of each month."""

    times: tuple[str, ...]
    weekdays: tuple[str, ...] = ()
    day: int = 0
    zone: str = "UTC"


class Every(Node):
    """A periodic timer. If it has a `calendar`, `milliseconds` is unused and 0."""

    milliseconds: int
    body: Block
    calendar: Calendar | None = None


class After(Node):
    """A one-shot timer or, with a `state`, a state timeout that fires for each entity."""

    milliseconds: int
    body: Block
    state: str | None = None


class Signature(Node):
    """A `signal` or `await` declaration in a face."""

    kind: str
    name: str
    params: tuple[Param, ...]
    returns: TypeRef | None = None


class Promise(Node):
    """A `promise` in a face. For a promise in prose, `text` is True and `value` is a `Str`."""

    value: Constraint
    text: bool = False


class Face(Node):
    declarations: tuple[Signature | Promise, ...]


class Interior(Node):
    cells: tuple[Cell, ...]


class ScaleEntry(Node):
    """An entry of a `scale` section.

    `replicas`, `tolerance` and `cpu` are ints, `shard` and `consistency` are strings, and `memory`
    and `disk` may be either. In `shard: a, b, c`, the names after the first are in `others`.
    """

    key: str
    value: int | str
    others: tuple[str, ...] = ()


class Scale(Node):
    entries: tuple[ScaleEntry, ...]


class VariantDecl(Node):
    """A variant declaration. `shape` is "unit", "tuple" (with `types`) or "struct" (`fields`)."""

    name: str
    shape: str
    types: tuple[TypeRef, ...] = ()
    fields: tuple[tuple[str, TypeRef], ...] = ()
    was: Was | None = None
    wire: str | int | None = None  # its name outside the program: `InProgress = "in_progress"`
    label: str | None = None  # its name on a page: `InProgress [label("Under way")]`


class Variants(Node):
    variants: tuple[VariantDecl, ...]


SHARED = "..."
"""The name of the field `...x` in a record type, literal or pattern. Loading expands it."""


class RecordFields(Node):
    """The fields of a record type, which is a `cell type` that contains nothing else.

    Any field of a `partial` record, which is a `Patch<T>`, may be absent.
    """

    fields: tuple[Param, ...]
    partial: bool = False


class PropertyTest(Node):
    name: str
    variable: str
    type: str
    low: int
    high: int
    count: int | None
    ensures: Expr


CHANGES = "changes"
TENANT = "tenant"
"""A slot property, and the annotation of the policy and the rules that loading makes of it."""
ROLES = "roles"


class DataRule(Node):
    """`rule "no order ships unpaid" expr`: must hold for each entity `_id` after every call.

    `annotations` are "enforced", "proved", "scan", "unchecked" and "except_expiry", as in
    `rule "…" [scan] expr` (design/schemas.md).
    """

    name: str
    value: Expr
    annotations: tuple[str, ...] = ()

    @property
    def enforced(self) -> bool:
        return "enforced" in self.annotations

    @property
    def of_changes(self) -> bool:
        """Whether it speaks of transactions, and not of states. See `row_rules.change_of`."""
        return CHANGES in self.annotations

    @property
    def of_tenant(self) -> bool:
        return TENANT in self.annotations


class Policy(Node):
    """`policy "own notes" [read] for note in slot { … }` (design/serving.md).

    Loading moves `rows` into the cell as a private handler, and leaves its name in `handler`.
    """

    name: str
    annotations: tuple[str, ...]
    slot: str
    of_changes: bool  # it has `old -> new`
    rows: ForRows | None
    handler: str = ""
    admits: tuple[Name | Str, ...] = field(default=(), repr=False)
    """The roles of `[admits(Customer)]`, to which alone the condition applies."""
    passing_roles: tuple[Name | Str, ...] = field(default=(), repr=False)
    """The roles for which it holds, if it is `of_roles`."""

    @property
    def of_tenant(self) -> bool:
        return TENANT in self.annotations

    @property
    def of_roles(self) -> bool:
        """Whether loading has made it of a slot's `roles(…)`."""
        return ROLES in self.annotations


class Tenant(Node):
    """`tenant org in slot { … }` (design/access-control.md). The row of its range is the key.

    Loading turns `rows` into two private handlers, and leaves their names in `role` and `test`.
    """

    slot: str
    rows: ForRows | None
    role: str = ""
    test: str = ""

    @property
    def keyword_span(self) -> Span:
        return Span(self.span.source, self.span.start, self.span.start + len(TENANT))

    @property
    def generated_span(self) -> Span:
        """The position of the code that loading adds to the body."""
        return Span(self.span.source, self.span.end, self.span.end)


class Test(Node):
    """A test block, `test "name" { … }`. Each `assert` in it is an `Ensure`."""

    __test__ = False  # stop pytest from collecting this class

    name: str
    body: Block


class Const(Node):
    """`const NAME = value`. Loading replaces its uses with the value and removes it."""

    name: str
    value: Expr


class Alias(Node):
    """`type Name<T> = Type`. Loading replaces its uses with the type and removes it."""

    name: str
    type_params: tuple[str, ...]
    type: TypeRef


class Setting(Node):
    """`setting NAME: Type [secret] = default`. Loading moves all of them into one `cell type`."""

    field: Param
    secret: bool = False


class Conversion(Node):
    """`convert source(row: Old) into target { … }`. Without `into`, `target` is `source`.

    Loading moves `function` into the cell as a private handler, and leaves its name in `handler`.
    `kind` is "rows", or else the word before the name: "revert", "keys" or "jobs".
    `result` is the type after `->`, which only a migration file has.
    """

    source: str
    target: str
    function: Handler | None
    handler: str = ""
    kind: str = "rows"
    result: TypeRef | None = None


class StateConversion(Node):
    """`convert state machine { old -> new }`."""

    machine: str
    moves: tuple[tuple[str, str], ...]


class RunMove(Node):
    """`old -> new [skip a] { variable: value }`."""

    source: str
    target: str
    skipped: tuple[str, ...] = ()
    values: tuple[tuple[str, Expr], ...] = ()


class RunConversion(Node):
    """`convert workflow name { … }`. Loading adds a `handler` that computes the values."""

    workflow: str
    moves: tuple[RunMove, ...]
    handler: str = ""


class Drop(Node):
    """`drop name`, with the properties that the slot had, or `[machine]` or `[workflow]`."""

    name: str
    properties: tuple[Property, ...] = ()

    @property
    def kind(self) -> str:
        kinds = (prop.name for prop in self.properties if prop.name in ("machine", "workflow"))
        return next(kinds, "slot")

    @property
    def stored(self) -> str:
        """The name of its table, without the cell."""
        return self.name if self.kind == "slot" else f"#machine.{self.name}"


class SlotUse(Node):
    """`use Cell.name: Map<K, V> [after 2]` declares a slot for backfills. `cell` may be ""."""

    cell: str
    name: str
    type: TypeRef
    after: int | None = None


class Backfill(Node):
    """`backfill (key, row) in source { … }`. Loading moves `body` into the cell, as `handler`."""

    key: str
    row: str
    source: str
    body: Block | None
    handler: str = ""


class Todo(Node):
    """`todo("…")`: a value or a step that the author of a migration has yet to supply."""

    text: str


class Migration(Node):
    """`migrate 3 [hold] { … }`. `same` has the digests of each `same(new, old)`.

    In a migration file, it is `migrate 3 of Shop`, where `cell` is a stored path. It may then have
    `helpers`, which loading moves into the cell, and each `todo("…")` is among the `holes`.
    See design/schemas.md.
    """

    number: int
    steps: tuple[Conversion | StateConversion | RunConversion | Drop, ...]
    hold: bool = False
    same: tuple[tuple[str, str], ...] = ()
    skip_rules: bool = False
    cell: str | None = None
    helpers: tuple[Handler, ...] = ()
    holes: tuple[Todo, ...] = ()
    uses: tuple[SlotUse, ...] = ()
    backfills: tuple[Backfill, ...] = ()


Section = (
    Face
    | Const
    | Setting
    | Test
    | Memory
    | Interior
    | Handler
    | PropertyTest
    | Machine
    | Every
    | After
    | Scale
    | Variants
    | RecordFields
    | DataRule
    | Policy
    | Tenant
    | Migration
)


class ScenarioHelper(Handler):
    """A handler of a test cell that runs as part of the calling test, outside any transaction.

    Loading decides which handlers these are (`resolve/code/scenario_helpers.py`).
    """


class Cell(Node):
    """A cell. `kind` is cell (plain), type or test."""

    kind: str
    name: str
    sections: tuple[Section, ...]
    type_params: tuple[str, ...] = ()
    options: tuple[tuple[str, str], ...] = ()
    name_span: Span = field(default=NOWHERE, compare=False, repr=False)
    was: Was | None = None
    annotations: tuple[Annotation, ...] = ()  # `user` and `role(admin)`; the first has no names

    @property
    def is_test_file(self) -> bool:
        """Whether this cell holds the top-level tests of a file, whose path is then its name."""
        return self.kind == "test" and not self.name.isidentifier()


class Use(Node):
    """An import. `use lib::a` has the `parts` ("lib", "a"); `use "x/y"` has the `text` "x/y"."""

    parts: tuple[str, ...]
    text: str | None = None
    alias: str | None = None  # the name after `as`


class Module(Node):
    """The AST of one source file."""

    uses: tuple[Use, ...]
    cells: tuple[Cell, ...]
    consts: tuple[Const, ...] = ()
    tests: tuple[Test, ...] = ()
    settings: tuple[Setting, ...] = ()
    aliases: tuple[Alias, ...] = ()
    scales: tuple[Scale, ...] = ()
    migrations: tuple[Migration, ...] = ()
