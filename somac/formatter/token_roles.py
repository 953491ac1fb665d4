"""The syntactic roles of tokens, derived from the syntax tree and stored as sets of indexes.

Brackets and operators are unambiguous. Only the tree shows where a statement begins, which `<`
opens type arguments, and which `{ }` holds a list.
"""

from dataclasses import dataclass, field
from itertools import pairwise

from ..frontend import nodes as n
from ..frontend.ast_walk import children
from .tokens import FormatTokens


@dataclass
class TokenRoles:
    """Token indexes, grouped by role."""

    entries: set[int] = field(default_factory=set)  # starts a declaration, statement or arm
    arms: set[int] = field(default_factory=set)  # starts a `match` arm
    statements: set[int] = field(default_factory=set)  # starts an expression statement
    lists: set[int] = field(default_factory=set)  # a `{` with comma-separated items
    indexes: set[int] = field(default_factory=set)  # the `[` of `xs[i]`
    constraints: set[int] = field(default_factory=set)  # the `[` of `Int [ge(0)]`
    parameters: set[int] = field(default_factory=set)  # the `(` of `(a, b) => …`
    rows: set[int] = field(default_factory=set)  # a `{` that has commas only on one line
    lines: set[int] = field(default_factory=set)  # a `{` whose entries lose their commas
    bodies: set[int] = field(default_factory=set)  # a `{` after a construct's header
    constructs: dict[int, int] = field(default_factory=dict)  # start to end of `if`, `match`, etc.
    types: set[int] = field(default_factory=set)  # `<` and `>` around type arguments
    words: set[int] = field(default_factory=set)  # contextual keywords
    routes: set[int] = field(default_factory=set)  # a `[` of annotations that include a route
    conditions: dict[int, int] = field(default_factory=dict)  # from `rule` to its expression
    headers: dict[int, int] = field(default_factory=dict)  # from `table` or `lookup` to its `{`
    joined: set[int] = field(default_factory=set)  # continues an item: `[row …]`, a step's `else`
    tight: set[int] = field(default_factory=set)  # stays attached to the previous token


class UncoveredToken(Exception):
    """Part of the source is not represented in the syntax tree."""


def assign_roles(module: n.Module, tokens: FormatTokens) -> TokenRoles:
    """Return the roles of the tokens that `module` was parsed from. Raises UncoveredToken."""
    marker = _RoleAssigner(tokens)
    marker.module(module)
    return marker.marks


def _is_bare(node: n.Node) -> bool:
    """Return whether a node is a column that only names a field."""
    return isinstance(node, n.Column) and node.value is None


class _RoleAssigner:
    def __init__(self, tokens: FormatTokens) -> None:
        self.tokens = tokens
        self.words = tokens.words
        self.marks = TokenRoles()
        self.at = {start: index for index, start in enumerate(tokens.starts)}
        self.after = {end: index + 1 for index, end in enumerate(tokens.ends)}
        self.visitors = {
            n.Block: self.block,
            n.If: self.construct,
            n.For: self.construct,
            n.While: self.construct,
            n.Each: self.construct,
            n.Match: self.match,
            n.Record: self.record,
            n.MapLit: self.call,
            n.Update: self.call,
            n.Merge: self.call,
            n.Method: self.method,
            n.Property: self.slot_property,
            n.Const: self.head,
            n.Setting: self.head,
            n.Ensure: self.head,
            n.Refusal: self.refusal,
            n.MapPattern: self.record,
            n.VariantPattern: self.record,
            n.VariantDecl: self.variant,
            n.ExprStmt: self.statement,
            n.TypeRef: self.type,
            n.Option: self.option,
            n.Audience: self.audience,
            n.Route: self.route,
            n.Was: self.head,
            n.Cell: self.cell,
            n.Handler: self.generic,
            n.Alias: self.generic,
            n.Memory: self.memory,
            n.Machine: self.machine,
            n.Transition: self.transition,
            n.Face: self.section,
            n.Interior: self.section,
            n.DataRule: self.data_rule,
            n.Policy: self.data_rule,
            n.ForRows: self.for_rows,
            n.Migration: self.migration,
            n.SlotUse: self.slot_use,
            n.Backfill: self.head,
            n.StateConversion: self.machine,
            n.RunConversion: self.migration,
            n.RunMove: self.run_move,
            n.Step: self.step,
            n.Undo: self.construct,
            n.Heading: self.head,
            n.Show: self.show,
            n.History: self.show,
            n.Figure: self.figure,
            n.Chart: self.table,
            n.Table: self.table,
            n.Lookup: self.lookup,
            n.Button: self.button,
            n.PageOption: self.page_option,
            n.Scale: self.row,
            n.Variants: self.row,
            n.Every: self.every,
            n.PropertyTest: self.property_test,
            n.Promise: self.head,
        }

    def module(self, module: n.Module) -> None:
        items = children(module)
        for item in items:
            self.marks.entries.add(self.at[item.span.start])
        for use in module.uses:
            first = self.at[use.span.start]
            end = self.after[use.span.end] - (2 if use.alias else 0)
            self.marks.tight.update(range(first + 2, end))
        visitors, stack = self.visitors, list[n.Node](items)
        while stack:
            node = stack.pop()
            visitor = visitors.get(type(node))
            if visitor is not None:
                visitor(node)  # type: ignore[operator]
            if isinstance(node, n.Lambda):
                stack.append(self.lambda_body(node))
            elif (
                type(node) is not n.Str or node.type
            ):  # Interpolations have no tokens of their own.
                stack.extend(children(node))

    # --- Shared helpers ---------------------------------------------------------------------------

    def begin(self, nodes: tuple[n.Node, ...]) -> None:
        for node in nodes:
            self.marks.entries.add(self.at[node.span.start])

    def brace(self, node: n.Node) -> int:
        """Return the index of the node's first `{`."""
        index = self.at[node.span.start]
        while self.words[index] != "{":
            index += 1
        return index

    def word_before(self, expr: n.Node) -> int:
        """Return the index of the token before an expression, skipping opening parentheses."""
        index = self.at[expr.span.start] - 1
        while self.words[index] == "(":
            index -= 1
        return index

    def inside(self, opener: int) -> list[int]:
        """Return the tokens directly inside a bracket."""
        found, index, end = [], opener + 1, self.tokens.partner[opener]
        while index < end:
            found.append(index)
            index = max(index, self.tokens.partner[index]) + 1
        return found

    def route(self, node: n.Route) -> None:
        index = self.at[node.span.start]
        self.marks.words.add(index)  # no comma follows the method
        while self.words[index] != "[":
            index -= 1
        self.marks.routes.add(index)

    def section(self, node: n.Face | n.Interior) -> None:
        self.begin(tuple(children(node)))

    # --- Statements and expressions ---------------------------------------------------------------

    def block(self, block: n.Block) -> None:
        start = self.at[block.span.start]
        if self.words[start] == "{":
            self.marks.bodies.add(start)
        elif self.words[start] == "[":  # A handler implemented in Python.
            return
        self.begin(block.statements)
        for before, column in pairwise(block.statements):
            if _is_bare(before) and _is_bare(column):  # they share a line
                self.marks.entries.discard(self.at[column.span.start])
        if any(isinstance(item, n.Column | n.Button) for item in children(block)):
            self.marks.lines.add(start)

    def construct(self, node: n.Node) -> None:
        self.marks.constructs[self.at[node.span.start]] = self.after[node.span.end]

    def match(self, node: n.Match) -> None:
        self.construct(node)
        brace = self.after[node.subject.span.end]
        while self.words[brace] != "{":  # Skip parentheses around the subject.
            brace += 1
        self.marks.bodies.add(brace)
        self.begin(node.arms)
        self.marks.arms.update(self.at[arm.span.start] for arm in node.arms)

    def record(self, node: n.Node) -> None:
        end = self.after[node.span.end] - 1
        if self.words[end] == "}":
            self.marks.lists.add(self.tokens.partner[end])

    def variant(self, node: n.VariantDecl) -> None:
        if node.shape == "struct":
            self.marks.lists.add(self.brace(node))

    def call(self, node: n.Call) -> None:
        if node.sugar:
            self.record(node)

    def method(self, node: n.Method) -> None:
        if node.name == n.INDEX:
            opener = self.tokens.partner[self.after[node.span.end] - 1]
            self.marks.indexes.add(opener)

    def slot_property(self, node: n.Property) -> None:
        if node.name in ("references", n.TENANT):
            inside = range(self.at[node.span.start], self.after[node.span.end])
            self.marks.indexes.update(at for at in inside if self.words[at] == "[")

    def lambda_body(self, node: n.Lambda) -> n.Node:
        start = self.at[node.span.start]
        if self.words[start] == "(":
            self.marks.parameters.add(start)
        return node.written

    def statement(self, node: n.ExprStmt) -> None:
        self.marks.statements.add(self.at[node.span.start])

    def head(self, node: n.Node) -> None:
        """Mark the first token as a keyword, so that `assert (a)` is not formatted as a call."""
        self.marks.words.add(self.at[node.span.start])

    def refusal(self, node: n.Refusal) -> None:
        if node.at is not None:
            self.marks.words.add(self.word_before(node.at))

    def audience(self, node: n.Audience) -> None:
        if node.value is not None:
            self.head(node)
        if node.slot:
            word_of = self.at[node.span.end - len(node.slot)] - 1
            self.marks.words.add(word_of)
            self.marks.joined.add(word_of)
        self.marks.joined.add(self.tokens.parent[self.at[node.span.start]])

    def option(self, node: n.Option) -> None:
        self.marks.words.add(self.at[node.span.start])
        if node.until is not None:
            self.marks.words.add(self.word_before(node.until))

    def type(self, node: n.TypeRef) -> None:
        parent = self.tokens.parent
        self.marks.constraints.update(parent[self.at[one.span.start]] for one in node.constraints)
        if node.args:
            for index in range(self.at[node.span.start], self.after[node.span.end]):
                if self.words[index] in "<>":
                    self.marks.types.add(index)

    # --- Declarations -----------------------------------------------------------------------------

    def cell(self, node: n.Cell) -> None:
        self.begin(node.sections)
        name = self.at[node.name_span.start]
        self.marks.bodies.add(self.brace(node))
        if self.words[name + 1] == "<":
            self.marks.types.update((name + 1, name + 1 + len(node.type_params) + 1))
        if node.sections and isinstance(fields := node.sections[0], n.RecordFields):
            self.marks.rows.add(self.brace(node))
            self.begin(fields.fields)

    def generic(self, node: n.Handler | n.Alias) -> None:
        if node.type_params:
            opener = self.at[node.span.start] + 2
            self.marks.types.update((opener, opener + len(node.type_params) + 1))

    def memory(self, node: n.Memory) -> None:
        self.marks.lines.add(self.brace(node))
        self.begin(node.slots)
        for at, invariant in enumerate(node.invariants):
            word = self.word_before(invariant)
            if at in node.local:
                self.marks.words.add(word)  # the bracket is not indexed or called
                word = self.tokens.partner[word] - 1
            self.marks.entries.add(word)
            self.marks.words.add(word)

    def machine(self, node: n.Machine | n.StateConversion) -> None:
        words = self.words
        for index in self.inside(self.brace(node)):
            if words[index - 1] not in ("->", ":") and words[index] not in ("->", ":", "{", "["):
                self.marks.entries.add(index)

    def transition(self, node: n.Transition) -> None:
        if node.guard is not None or node.effect is not None:
            brace = self.brace(node)
            self.marks.bodies.add(brace)
            inside = self.inside(brace)
            heads = [i for i in inside if self.words[i] != "{"]
            self.marks.entries.update(heads)
            if len(heads) != (node.guard is not None) + (node.effect is not None):
                raise UncoveredToken  # Of two effects, the tree keeps only the last.

    def data_rule(self, node: n.DataRule | n.Policy) -> None:
        start = self.at[node.span.start]
        if node.annotations or (isinstance(node, n.Policy) and node.admits):
            self.marks.conditions[start] = self.tokens.partner[start + 2] + 1
        elif isinstance(node, n.Policy) or isinstance(node.value, n.ForRows):
            self.marks.conditions[start] = start + 2  # other rules keep their released layout

    def for_rows(self, node: n.ForRows) -> None:
        self.construct(node)
        if node.guard is not None:
            self.marks.words.add(self.word_before(node.guard))

    def migration(self, node: n.Migration | n.RunConversion) -> None:
        self.marks.bodies.add(self.brace(node))
        self.begin(tuple(children(node)))

    def slot_use(self, node: n.SlotUse) -> None:
        if node.after is not None:  # no comma follows `after`
            self.marks.words.add(self.after[node.type.span.end] + 1)

    def run_move(self, node: n.RunMove) -> None:
        self.record(node)
        if node.skipped:
            self.marks.words.update(self.inside(self.at[node.span.start] + 3)[::2])

    def step(self, node: n.Step) -> None:
        if node.otherwise:
            self.marks.joined.add(self.at[(node.error or node.otherwise).span.start] - 1)
        if node.kind != "call":
            self.marks.words.add(self.word_before(node.value))

    def figure(self, node: n.Figure) -> None:
        self.marks.words.add(self.word_before(node.value))

    def show(self, node: n.Show | n.History) -> None:
        self.head(node)
        self.construct(node)

    def table(self, node: n.Table | n.Chart | n.Lookup) -> None:
        start, end = self.at[node.span.start], self.after[node.span.end]
        word_for = self.at[node.rows.row.span.start] - 1
        self.marks.constructs[word_for] = end
        self.marks.conditions[start] = word_for
        self.marks.headers[start] = self.tokens.partner[end - 1]
        if node.rows.condition is not None:
            self.marks.words.add(self.word_before(node.rows.condition))
        if isinstance(node, n.Table) and node.address is not None:
            self.marks.words.add(self.word_before(node.address))

    def lookup(self, node: n.Lookup) -> None:
        self.table(node)
        self.marks.bodies.add(self.marks.headers[self.at[node.span.start]])

    def button(self, node: n.Button) -> None:
        self.marks.words.update(map(self.word_before, filter(None, (node.row, node.address))))

    def page_option(self, node: n.PageOption) -> None:
        descending = (arg for arg in node.args if " " in arg.value and not arg.parts)
        self.marks.joined.update(self.after[arg.span.end] - 1 for arg in descending)

    def row(self, node: n.Scale | n.Variants) -> None:
        self.marks.rows.add(self.brace(node))
        self.begin(tuple(children(node)))
        if isinstance(node, n.Scale):
            start, end = self.at[node.span.start], self.after[node.span.end]
            self.marks.tight.update(i for i in range(start, end) if self.glued(i))

    def every(self, node: n.Every) -> None:
        if node.calendar is not None:
            head = range(self.at[node.span.start], self.at[node.body.span.start])
            self.marks.tight.update(i for i in head if self.words[i] == ":" or self.glued(i))

    def glued(self, index: int) -> bool:
        """Return whether the token continues a single grammar token, such as `8Gi` or `02:30`."""
        before = self.words[index - 1][-1:]
        touches = self.tokens.ends[index - 1] == self.tokens.starts[index]
        return touches and (before.isdigit() or before == ":") and self.words[index][0].isalnum()

    def property_test(self, node: n.PropertyTest) -> None:
        self.marks.words.add(self.word_before(node.ensures))
