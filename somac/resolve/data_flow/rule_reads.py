"""What a rule reads, which decides for which ids a write can change it (design/schemas.md)."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import takewhile
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.limits import RULE_FOLLOWED_CALLS
from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.operators import COMPARISONS
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import Program, sections, tracked
from ..code.bodies import Body, is_about_changes, rule_body
from ..code.call_syntax import literal_string
from ..code.effects import Operation, effects_of
from ..code.name_resolution import resolve
from ..code.scopes import Var

RULE_HANDLER = "_soma_rule_"
"""The name prefix of the handlers into which the verifier converts rules."""
_SELECTIONS = ("filter", "count", "any", "find")
"""The builtins whose result does not depend on the items for which their lambda is false."""
_PLAIN_KEYS = {"String", "Int"}


class Origin(NamedTuple):
    """A value that `steps` take from a row of a read, or from its key. Without a read, it is `_id`.

    A step is a field or a component of a tuple key. It may also be one of the `defaults`.
    """

    read: Read | None = None
    steps: tuple[str | int, ...] = ()
    in_key: bool = False
    defaults: tuple[str, ...] = ()


_ID = Origin()


@dataclass(eq=False, repr=False)
class Read:
    """A read of a slot or state machine by `node`. See `RuleRead` of the runtime.

    `rows` is "key" for the row of the id, "field" for the rows whose `field` equals the id (the
    whole value if `field` is empty), and "any" otherwise. A read of "any" rows that has a `link`
    takes its key, the components of that at some positions, or its `field`, from another row.
    That row also gives the values of the fields in `further_links`. With a `key_part`, that
    component of a tuple key takes the place of the field. Either is compared with the `selector`.
    A `quantifier` tests each of its `items`, "values" or "keys", and the rule needs all to pass.
    """

    cell: n.Cell
    member: n.Slot | n.Machine
    node: n.Node
    rows: str = "any"
    field: str | None = None
    link: Mapping[int, Origin] | None = None
    uses: set[str] | None = None
    needs_row: bool = False
    is_watched: bool = True
    skips_null: bool = False
    quantifier: n.Node | None = None
    items: str = ""
    further_links: tuple[tuple[str, Origin], ...] = ()
    key_part: int | None = None
    selector: n.Node | None = None
    operation: str = ""
    """The name of the operation on a slot."""
    required_uses: set[str] = dataclasses.field(default_factory=set)
    """Those of `uses` that do more than decide whether the rule applies, as in its `where`."""

    @property
    def parent(self) -> Read | None:
        """The read whose row has the `link`."""
        return next((origin.read for origin in (self.link or {}).values()), None)

    def is_affected_by(self, operation: Operation) -> bool:
        """Return whether a write to its slot or machine can make the rule false."""
        return self.is_watched and (operation.name == "delete" or not self.needs_row)


@dataclass(eq=False, repr=False)
class RuleReads:
    """The reads of `node`, which is a part of a rule, and of the handlers that it calls.

    They are complete only if there are no `effects`, which do more than read memory, and no
    `other_uses` of `_id` than those that select rows. If the part holds for a slot exactly when it
    holds for each row alone, it is `over` the "values", "keys", "list" or "changes" of the first
    read. `stages` then lead from that read to `node`, and apply the `lambdas`. If they end in
    `all`, each row must satisfy its `condition`.
    """

    node: n.Node
    reads: list[Read] = field(default_factory=list)
    effects: list[Operation] = field(default_factory=list)
    other_uses: list[n.Node] = field(default_factory=list)
    over: str = ""
    stages: list[n.Node] = field(default_factory=list)
    lambdas: list[n.Lambda] = field(default_factory=list)
    condition: n.Node | None = None


def is_range(operation: str) -> bool:
    """Return whether an operation on a slot may read any number of rows."""
    return operation not in ("", "get", "has", "len")


def rule_reads(program: Program, cell: n.Cell, rule: n.DataRule) -> RuleReads:
    """Return what all parts of a rule of `cell` read."""
    found = RuleReads(rule.value)
    for part in rule_parts(program, rule_body(cell, rule)):
        found.reads += part.reads
        found.effects += part.effects
        found.other_uses += part.other_uses
    return found


@tracked
def rule_parts(program: Program, body: Body) -> list[RuleReads]:
    """Return the operands of `&&` in a rule or an invariant, which are checked one by one."""
    nodes = list(_operands(body.root, "&&"))
    is_uniform = all(n.Name(body.params[-1]) in walk(one) for one in nodes)
    if is_uniform or not all(_is_bool(program, body, one) for one in nodes):
        nodes = [body.root]
    return [_part(program, body, one) for one in nodes]


def _part(program: Program, body: Body, node: n.Node) -> RuleReads:
    found, seen = RuleReads(node), set[object]()
    first = _BodyReads(program, body, {len(body.params) - 1: _ID}, found)
    condition = found.condition = first.quantified(node)
    decisive = {id(one) for one in _decisive(condition or node)}
    first.guards = {id(one) for guard in _guards(condition) for one in walk(guard)}
    pending = first.collect(node)
    for callee, args in pending:  # grows during iteration
        if len(seen) > RULE_FOLLOWED_CALLS:  # a recursion may follow references without end
            for origin in args.values():
                _escapes(origin)
            args = {at: origin for at, origin in args.items() if origin == _ID}
        if (key := (id(callee.root), *args.items())) not in seen:
            seen.add(key)
            pending += _BodyReads(program, callee, args, found).collect(callee.root)
    for read in found.reads:
        is_test = id(read.node) in decisive and effects_of(program).at(body, read.node)
        read.needs_row = bool(is_test and is_test.name == "has")
    if any(rule.of_tenant and rule.value is body.root for rule in sections(body.cell, n.DataRule)):
        # A new key has no children yet, and a stored one keeps its tenant.
        for read in found.reads:
            read.needs_row = read.parent is not None and read.field is None
    if is_about_changes(body):
        found.over = n.CHANGES
        for read in found.reads[1:]:
            read.link, read.is_watched = None, False
    elif condition is not None and body.kind == "rule":
        first.mark_second_range(condition)
    return found


def _guards(condition: n.Node | None) -> Iterator[n.Node]:
    """Yield the negated `where` of a rule about each row, and the tests that it is written with."""
    match condition:
        case n.Block((*_, n.ExprStmt(last))):
            yield from _guards(last)
        case n.Binary("||", guard, required):
            yield guard
            yield from _guards(required)


class _BodyReads:
    """The reads of one body, given the origins of its arguments by position."""

    def __init__(
        self, program: Program, body: Body, args: Mapping[int, Origin], found: RuleReads
    ) -> None:
        self._program, self._body, self._found = program, body, found
        self._resolution, self._effects = resolve(program), effects_of(program)
        self._scopes = self._resolution.scopes(body)
        self._assigned = {one.name: one for one in walk(body.root) if isinstance(one, n.Assign)}
        self._variables: dict[Var | None, Origin] = {}
        self._reads: dict[int, Read] = {}
        self.guards: set[int] = set()  # the nodes that decide whether the rule applies to a row
        self._accounted: set[int] = set()  # the uses of ids and rows that are followed further
        for at, origin in args.items():
            if origin == _ID and body.params[at] in self._assigned:
                found.other_uses.append(self._assigned[body.params[at]])
            self._bind(self._scopes.function.variables[at], origin)

    def _bind(self, var: Var | None, origin: Origin | None) -> None:
        if var is not None and origin is not None and var.name not in self._assigned:
            self._variables[var] = origin
        else:
            _escapes(origin)

    def _builtin(self, node: n.Node) -> tuple[str, tuple[n.Expr, ...]]:
        return builtin_of(self._program, self._body, node)

    # --- rules about each row ---------------------------------------------------------------------

    def quantified(self, root: n.Node) -> n.Node | None:
        """Recognize `rows |> all(…)` and its negated forms. Return the condition of an `all`."""
        match root:
            case n.Unary("!", node):
                ends: tuple[str, ...] = ("any",)
            case n.Binary("==", node, n.Int(0)):
                ends = ("count", "len")
            case _:
                node, ends = root, ("all",)  # type: ignore[assignment]
        stages: list[tuple[n.Node, str, tuple[n.Expr, ...]]] = []
        while (call := self._builtin(node))[0] in (("filter", "map") if stages else ends):
            expected_types = [] if call[0] == "len" else [n.Lambda]
            if not call[1] or [type(arg) for arg in call[1][1:]] != expected_types:
                return None
            stages.insert(0, (node, call[0], call[1][1:]))
            node = call[1][0]
        source = self._effects.at(self._body, node)
        if not (stages and source and source.slot) or source.args:
            return None
        parts = ("list",) if source.slot[1].type.name == "List" else ("values", "keys")
        if source.name not in parts or any(n.Name(x) in walk(root) for x in self._body.params):
            return None
        found, row = self._found, self._add(Read(*source.slot, node, "key", uses=set()))
        found.over, found.stages = source.name, [node, *(stage for stage, _, _ in stages)]
        origin: Origin | None = Origin(row, in_key=source.name == "keys")
        for _, name, args in stages:
            found.lambdas += [one for one in args if isinstance(one, n.Lambda)]
            self._bind(self._scopes.var(args[0]) if args else None, origin if args else None)
            origin = None if name == "map" else origin
        return found.lambdas[-1].written if ends == ("all",) else None

    def mark_second_range(self, condition: n.Node) -> None:
        """Recognize a condition that ends in `rows |> all(…)` or `!(rows |> any(…))`."""
        match condition:
            case n.Block((*_, n.ExprStmt(last))) | n.Binary("||", _, last):
                self.mark_second_range(last)
            case n.Unary("!", negated):
                self._mark_quantifier(negated, "any")
            case _:
                self._mark_quantifier(condition, "all")

    def _mark_quantifier(self, node: n.Node, builtin: str) -> None:
        name, args = self._builtin(node)
        if name != builtin or not args:
            return
        selection, selected = self._builtin(args[0])
        rows = selected[0] if selection == "filter" else args[0]
        if (read := self._reads.get(id(rows))) is None:
            return
        source = self._effects.at(self._body, read.node)
        if source and source.name in ("values", "keys") and not source.args:
            read.quantifier, read.items = node, source.name

    # --- where values come from -------------------------------------------------------------------

    def collect(self, root: n.Node) -> list[tuple[Body, dict[int, Origin]]]:
        """Add the reads in `root`, and return the handlers that it calls with their arguments."""
        callees, inside = [], set(map(id, walk(root)))
        nodes = [node for node in self._resolution.nodes(self._body) if id(node) in inside]
        for node in nodes:  # parents first, so that variables are bound before their uses
            self._follow(node)
            if isinstance(node, n.Call) and (callee := self._resolution.callee(self._body, node)):
                callees.append((callee, self._arguments(callee, node.args)))
        for node in (node for node in nodes if id(node) not in self._accounted):
            if (origin := self._origin(node)) == _ID:
                self._found.other_uses.append(node)
            _escapes(origin)
        return callees

    def _follow(self, node: n.Node) -> None:
        name, args = self._builtin(node)
        match node:
            case n.Let(_, value, None) if self._origin(value) != _ID:
                self._bind(self._scopes.var(node), self._take(value))
            case n.Binary("==" | "!=", value, n.Unit()) if origin := self._origin(value):
                if origin.read and not origin.steps and origin.read.uses is not None:
                    origin.read.uses.add("")  # no field, but a row may be `()` itself
                    self._take(value)
            case _ if name in _SELECTIONS and len(args) == 2:
                self._selection(args[0], args[1], returns_rows=name != "any")
            case _:
                self._origin(node)

    def _arguments(self, callee: Body, args: tuple[n.Expr, ...]) -> dict[int, Origin]:
        found, params = {}, callee.handler.params if callee.handler else ()
        for at, (arg, param) in enumerate(zip(args, params, strict=False)):
            is_unchanged = param.default is None and param.type.name not in ("Float", "Decimal")
            if (origin := self._origin(arg)) and (is_unchanged or origin == _ID):
                self._take(arg)
                found[at] = origin
        return found

    def _take(self, node: n.Node) -> Origin | None:
        self._accounted.add(id(node))
        return self._origin(node)

    def _origin(self, node: n.Node) -> Origin | None:
        if operation := self._effects.at(self._body, node):
            read = self._reads.get(id(node)) or self._operation(node, operation)
            return Origin(read) if read and operation.name == "get" else None
        match node:
            case n.Name():
                return self._variables.get(self._scopes.var(node))
            case n.Field(target, name) if name not in HIDDEN_FIELDS:
                return self._step(target, name)
            case n.Method(target, n.INDEX | n.ARGUMENT, (n.Int(position), *_)):
                return self._step(target, position)
            case n.Match(subject, (n.Arm(body=n.Unit()), n.Arm((name_,), None, value)), sugar=True):
                if self._origin(subject) != _ID:  # `row?.field`
                    self._bind(self._scopes.var(name_), self._take(subject))
                    return self._origin(value)
            case n.Binary("??", left, right) if (found := self._origin(left)) and found.read:
                default = str(right.value) if isinstance(right, n.Int) else literal_string(right)
                if default is not None:
                    return found._replace(defaults=(*found.defaults, default))
        return None

    def _step(self, owner: n.Node, step: str | int) -> Origin | None:
        found = self._origin(owner)
        if not (found and found.read) or found.defaults or found.in_key != isinstance(step, int):
            return None
        if not (found.steps or found.in_key) and found.read.uses is not None:
            found.read.uses.add(str(step))
            if id(owner) not in self.guards:
                found.read.required_uses.add(str(step))
        self._accounted.add(id(owner))
        return found._replace(steps=(*found.steps, step))

    def _printed(self, node: n.Node) -> n.Node:
        return printed(self._program, self._body, node)

    # --- reads ------------------------------------------------------------------------------------

    def _add(self, read: Read) -> Read:
        operation = self._effects.at(self._body, read.node)
        read.operation = operation.name if operation and operation.slot else ""
        self._found.reads.append(read)
        return self._reads.setdefault(id(read.node), read)

    def _selection(self, source: n.Expr, test: n.Expr, returns_rows: bool) -> None:
        """Recognize `slot.values |> filter(row => row.field == _id && …)`."""
        values = self._effects.at(self._body, source)
        if not (values and values.slot and isinstance(test, n.Lambda)) or id(source) in self._reads:
            return
        if values.name == "keys" and values.slot[1].type.name == "Map":
            self._selection_of_keys(Read(*values.slot, source, uses=set()), test)
        if values.name != "values":
            return
        row = self._scopes.var(test)
        present = [left for left, right in comparisons(test.body, "!=") if right == n.Unit()]
        for written, right in comparisons(test.body, "=="):
            left = self._printed(written)
            target, name = (left.target, left.name) if isinstance(left, n.Field) else (left, "")
            is_own = isinstance(target, n.Name) and self._scopes.var(target) is row
            read = Read(*values.slot, source, field=name, uses=None if returns_rows else set())
            if is_own and self._select(read, "field", right):
                read.skips_null = left in present or (left is written and right in present)
                read.skips_null |= left is written and self._is_never_null(right)
                read.selector = self._printed(right)
                read.further_links = tuple(self._further_links(read, test).items())
                self._bind(row, Origin(self._add(read)))
                return

    def _selection_of_keys(self, read: Read, test: n.Lambda) -> None:
        """Recognize `key => key[0] == x`, and `key => { let row = slot[key]  row.field == x }`."""
        self._bind(self._scopes.var(test), Origin(self._add(read), in_key=True))
        condition: n.Node = test.body
        match condition:
            case n.Block((n.Let() as let, n.ExprStmt(condition))):
                self._follow(let)
        for left, right in comparisons(condition, "=="):
            own, other = self._origin(self._printed(left)), self._origin(self._printed(right))
            if own is None or own.read is not read or own.defaults:
                continue
            if other is not None and other.read is read:  # it compares the row with itself
                continue
            is_whole_key = own.in_key and not own.steps and len(_key_type(read)) == 1
            if is_whole_key and self._select(read, "key", right):
                read.selector = self._printed(right)
                return
            if len(own.steps) == 1 and self._select(read, "field", right):
                (step,) = own.steps
                read.field, read.key_part = (step, None) if isinstance(step, str) else ("", step)
                read.selector = self._printed(right)
                present = comparisons(condition, "!=")
                read.skips_null = any(x in (left, right) and y == n.Unit() for x, y in present)
                read.skips_null |= left is self._printed(left) and self._is_never_null(right)
                return

    def _is_never_null(self, node: n.Node) -> bool:
        """Return whether a value is the key or a required field of the row that a rule is about."""
        origin, subject = self._origin(node), self._found.reads[0] if self._found.over else None
        if not (origin and origin.read and subject and origin.read.member is subject.member):
            return False
        if origin.read.rows != "key":
            return False
        if origin.in_key:
            return True
        return len(origin.steps) == 1 and not may_be_null(self._program, subject, origin.steps[0])

    def _further_links(self, read: Read, test: n.Lambda) -> dict[str, Origin]:
        """Return the other fields that a selection equates with fields of its parent's row.

        Only the leading equalities count, since another test may fail for a row that they exclude.
        """
        row, links = self._scopes.var(test), {}
        for equality in takewhile(_is_plain_equality, _operands(test.body, "&&")):
            for left, right in comparisons(equality, "=="):
                if isinstance(left, n.Field) and self._scopes.var(left.target) is row:
                    origin = self._origin(right)
                    if origin and origin.steps and origin.read is read.parent:
                        links[left.name] = origin
        return links if links.pop(read.field or "", None) else {}

    def _operation(self, node: n.Node, operation: Operation) -> Read | None:
        _, _, effects, name, args, slot = operation
        if effects is Effect.READ_STATE:
            owner = self._resolution.machine_cell(self._body.cell)
            if owner is None:
                self._accounted.update(map(id, args[:1]))
                return None
            machine = self._resolution.named_machine(owner, args) or sections(owner, n.Machine)[0]
            read = Read(owner, machine, node)
        elif effects is Effect.READ_SLOT and slot is not None:
            if name == "get" and args and (selection := self._selection_at(slot[1], args[0])):
                return self._reads.setdefault(id(node), selection)
            read = Read(*slot, node, uses=set() if name in ("get", "has") else None)
        else:
            if effects & Effect.IMPURE and all(one is not operation for one in self._found.effects):
                self._found.effects.append(operation)
            return None
        if args and (slot is None or name in ("get", "has")):
            self._select(read, "key", args[0])
        return self._add(read)

    def _selection_at(self, slot: n.Slot, key: n.Node) -> Read | None:
        """Return the selection of a slot's keys whose current key a node is."""
        origin = self._origin(key)
        if origin and origin.read and origin == Origin(origin.read, in_key=True):
            return origin.read if origin.read.member is slot and origin.read.rows != "key" else None
        return None

    def _select(self, read: Read, rows: str, value: n.Node) -> bool:
        """Note which rows a read selects by a value, and return whether that is known."""
        is_tuple = rows == "key" and isinstance(read.member, n.Slot) and tuple_key(read.member)
        origin = self._origin(value if is_tuple else self._printed(value))
        if origin == _ID and not is_tuple:
            self._take(self._printed(value))
            read.rows = rows
        elif origin and origin.read and origin == Origin(origin.read, in_key=True):
            own, other = _key_type(origin.read), _key_type(read if rows == "key" else None)
            if origin.read.rows == "key" and (own == other or {*own, *other} <= _PLAIN_KEYS):
                read.rows = rows
            elif len(own) == len(other) == 1:  # such as a UUID
                read.link = {0: origin}
        else:
            items = value.items if is_tuple and isinstance(value, n.ListLit) else ()
            parts = dict(enumerate(map(self._origin, items))) if is_tuple else {0: origin}
            known = {at: one for at, one in parts.items() if one and one.read}
            first = next((one.read for one in known.values()), None)
            read.link = {at: one for at, one in known.items() if one.read is first}
        return read.rows != "any" or bool(read.link)


def _key_type(read: Read | None) -> tuple[str, ...]:
    """Return the names in the type of a read's keys."""
    if read is None or not isinstance(read.member, n.Slot) or not read.member.type.args[1:]:
        return ("String",)
    key = read.member.type.args[0]
    return key.name, *(one.name for one in key.args)


def may_be_null(program: Program, read: Read, name: str | int) -> bool:
    """Return whether the declared type of a read's rows lets a field be `()`."""
    rows = read.member.type.args[-1:] if isinstance(read.member, n.Slot) else ()
    records = (program.records.get(row.name) for row in rows if not row.optional)
    fields = (one for record in records if record for one in record.fields if one.name == name)
    return all(one.type.optional or one.type.name == "Any" for one in fields)


def _escapes(origin: Origin | None) -> None:
    """Note that a value is used in a way that may depend on all of it."""
    if origin and origin.read and not (origin.steps or origin.in_key):
        origin.read.uses = None


def printed(program: Program, body: Body, node: n.Node) -> n.Node:
    """Return the `x` of `to_string(x)`, which selects the same rows, or else the node."""
    name, args = builtin_of(program, body, node)
    return args[0] if name == "to_string" and len(args) == 1 else node


def builtin_of(program: Program, body: Body, node: n.Node) -> tuple[str, tuple[n.Expr, ...]]:
    """Return the name and the arguments of a call of a builtin, or "" for another node."""
    if isinstance(node, n.Call) and resolve(program).builtin(body, node):
        return node.name, node.args
    return "", ()


def _is_bool(program: Program, body: Body, node: n.Node) -> bool:
    if isinstance(node, n.Binary | n.Unary):
        return node.op in (*COMPARISONS, "||", "!")
    is_lookup = isinstance(node, n.Method) and node.name == "has"
    return is_lookup or builtin_of(program, body, node)[0] in ("all", "any")


def _is_plain_equality(node: n.Node) -> bool:
    """Return whether a node is `==` or `!=` of variables, their fields or `()`."""
    if not (isinstance(node, n.Binary) and node.op in ("==", "!=")):
        return False
    owners = (x.target if isinstance(x, n.Field) else x for x in (node.left, node.right))
    return all(isinstance(owner, n.Name | n.Unit) for owner in owners)


def _operands(node: n.Node, op: str) -> Iterator[n.Node]:
    if isinstance(node, n.Binary) and node.op == op:
        yield from _operands(node.left, op)
        yield from _operands(node.right, op)
    else:
        yield node


def _decisive(condition: n.Node) -> Iterator[n.Node]:
    """Yield the tests that cannot make a true condition false, or fail, by becoming true."""
    for required in _operands(condition, "&&"):
        *first, last = _operands(required, "||")
        yield from first
        yield from _decisive(last) if first else [last]


def comparisons(condition: n.Node, op: str) -> Iterator[tuple[n.Node, n.Node]]:
    """Yield the operands, in both orders, of each `op` that must hold for `condition` to hold."""
    for one in _operands(condition, "&&"):
        if isinstance(one, n.Binary) and one.op == op:
            yield from ((one.left, one.right), (one.right, one.left))
