"""Finds the comparisons and aggregates of a rule that a commit can check without a full read.

    for q in quotas { q.taken == (holds.values |> filter(h => h.quota == q.id) |> sum_by("seats")) }

Here the rows of `holds` that a transaction leaves alone add the same to the sum before and after
it. The rule therefore still holds if the written rows change both sides alike (design/schemas.md).
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.effects import effects_of
from ..code.name_resolution import resolve
from .rule_reads import Read, RuleReads, builtin_of, comparisons, is_range, printed

_OPPOSITES = {"<": ">=", "<=": ">", ">": "<=", ">=": "<", "!=": "==", "==": "!="}
_MAX_NESTED_HELPERS = 4
_TOTALS = ("sum", "sum_by", "count", "len")
_ROW_BY_ROW = ("filter", "map")


class Input(NamedTuple):
    """A variable that an aggregate takes from outside, or only its field or component `step`."""

    variable: n.Name
    step: str | int | None = None


class Position(Enum):
    """Where a comparison stands in its rule."""

    RESULT = auto()
    """In the value of the condition."""
    EARLIER = auto()
    """In a variable, an arm of a `match`, or the test before `return false`."""
    ALTERNATIVE = auto()
    """Before `||` or `return true`, so that it may fail if what follows holds."""


class RequiredTest(NamedTuple):
    """A comparison that must hold for its rule to hold, unless it is under a guard that fails.

    Under a negation, `op` is the opposite of the node's. `calls` lead to the helper that has it.
    Any other Bool counts as compared with `true`.
    """

    node: n.Binary | n.Field | n.Method | n.Call
    op: str
    is_guarded: bool
    calls: tuple[tuple[n.Call, Body], ...]
    position: Position


class Sum(NamedTuple):
    """A sum or count at `node` of `body`. It has the rows of `read` that match the `selector`."""

    body: Body
    node: n.Node
    read: Read
    selector: Input | None
    inputs: tuple[Input, ...]


@dataclass(eq=False, repr=False)
class Balances:
    """The `equalities` of a part whose sides add up all its `sums`, some of them in `helpers`."""

    equalities: list[RequiredTest] = field(default_factory=list)
    sums: list[Sum] = field(default_factory=list)
    helpers: dict[int, Body] = field(default_factory=dict)  # by the id of their call


def required_tests(program: Program, body: Body, part: RuleReads) -> list[RequiredTest]:
    """Return the comparisons that tell by how much a part of a rule is violated."""
    if part.over == n.CHANGES:
        return []
    context = _Context(program, body)
    if not part.over or part.condition:
        return list(_required(part.condition or part.node, context))
    # No row may satisfy the last lambda of `!any(…)` or `count(…) == 0`.
    names = [_stage(program, body, stage)[0] for stage in part.stages[1:]]
    if not part.lambdas or names[-2:] == ["map", "len"]:
        return []
    context = context._replace(outcome=False, is_guarded=len(part.lambdas) > 1)
    return list(_required(part.lambdas[-1].written, context))


class _Context(NamedTuple):
    """Where a condition stands in a rule, and the `outcome` that the rule needs of it."""

    program: Program
    body: Body
    outcome: bool = True
    is_guarded: bool = False
    calls: tuple[tuple[n.Call, Body], ...] = ()
    position: Position = Position.RESULT

    def at(self, position: Position) -> _Context:
        """Return the context of a part. Each part of an alternative is an alternative."""
        return self if self.position is Position.ALTERNATIVE else self._replace(position=position)

    def guarded(self, is_guarded: bool) -> _Context:
        return self._replace(is_guarded=self.is_guarded or is_guarded)


def _required(node: n.Node | None, context: _Context) -> Iterator[RequiredTest]:
    match node:
        case n.Block((*_, last)) | n.ExprStmt(last):
            yield from _required(last, context)
        case n.If(condition, then, otherwise):
            yield from _required_by_test(node, otherwise, context)
            for branch in (then, otherwise):
                yield from _required(branch, context.guarded(condition != n.Bool(True)))
        case n.Unary("!", operand):
            yield from _required(operand, context._replace(outcome=not context.outcome))
        case n.Binary("&&" | "||" as op, left, right) if context.outcome == (op == "&&"):
            yield from _required(left, context)
            yield from _required(right, context)
        case n.Binary("&&" | "||" as op, left, right):
            if not isinstance(left, n.Unary):  # `!guard || …` says when the rule applies
                yield from _required(left, context.at(Position.ALTERNATIVE))
            yield from _required(right, context.guarded(op == "&&" or not _tests_absence(left)))
        case n.Binary(op) if op in _OPPOSITES:
            required = op if context.outcome else _OPPOSITES[op]
            yield RequiredTest(node, required, context.is_guarded, context.calls, context.position)
        case n.Call() if helper := _copied_helper(node, context):
            yield from _required_by_helper(node, helper, context)
        case n.Call(name, (_, n.Lambda() as test)) if name == ("all" if context.outcome else "any"):
            yield from _required(test.written, context.at(Position.EARLIER))
        case n.Field() | n.Method() | n.Call():
            required = "==" if context.outcome else "!="
            yield RequiredTest(node, required, context.is_guarded, context.calls, context.position)
        case n.Match(_, arms):
            for arm in arms:
                yield from _required(arm.body, context.at(Position.EARLIER))
        case n.Name() if let := _definition(context.program, context.body, node):
            if (var := resolve(context.program).scopes(context.body).var(node)) and var.reads == 1:
                yield from _required(let.value, context.at(Position.EARLIER))


def _required_by_test(
    branch: n.If, alternative: n.Node | None, context: _Context
) -> Iterator[RequiredTest]:
    """Yield the comparisons in the test of an `if` that has a literal as one of its results."""
    results = {True: _literal(branch.then), False: _literal(alternative)}
    for is_wanted, position in ((False, Position.EARLIER), (True, Position.ALTERNATIVE)):
        for outcome, result in results.items():
            if result == (context.outcome == is_wanted):
                inner = context.at(position)._replace(outcome=outcome == is_wanted)
                yield from _required(branch.condition, inner)
                return


def _literal(block: n.Node | None) -> bool | None:
    match block:
        case n.Block((*_, n.Return(n.Bool(result)) | n.ExprStmt(n.Bool(result)))):
            return result
    return None


def _copied_helper(call: n.Call, context: _Context) -> Body | None:
    """Return the helper of a call, if the rule's cell can have a copy of it."""
    helper = resolve(context.program).callee(context.body, call)
    if helper is None or not helper.takes(len(call.args)):
        return None
    # The copy could not batch another cell's reads.
    is_foreign = helper.cell is not context.body.cell
    if is_foreign and effects_of(context.program).summary(helper) & Effect.IMPURE:
        return None
    return helper if len(context.calls) < _MAX_NESTED_HELPERS else None


def _required_by_helper(call: n.Call, helper: Body, context: _Context) -> Iterator[RequiredTest]:
    inner = context._replace(body=helper, calls=(*context.calls, (call, helper)))
    *earlier, last = helper.block.statements or (None,)
    # A comparison that a loop returns may concern another item after the write.
    for node in walk(helper.root, lambda outer: not isinstance(outer, n.Lambda | n.For | n.While)):
        if isinstance(node, n.Return):
            yield from _required(node.value, inner.guarded(True))
        elif isinstance(node, n.If) and node is not last:
            rest = helper.block if earlier[-1:] == [node] else None
            yield from _required_by_test(node, node.otherwise or rest, inner.guarded(True))
    yield from _required(last, inner.guarded(any(isinstance(line, n.If) for line in earlier)))


def _tests_absence(node: n.Node) -> bool:
    match node:
        case n.Binary("==", n.Name() | n.Method(), n.Unit()) | n.Unary("!", n.Method(_, "has")):
            return True
    return False


# --- sums and counts ------------------------------------------------------------------------------


def balances(program: Program, body: Body, part: RuleReads) -> Balances | None:
    """Return the equalities of a part, if all the ranges that it reads are added up in those."""
    if not any(read.operation == "len" or is_range(read.operation) for read in part.reads):
        return None
    balanced = Balances()
    finder = _SumFinder(program, part, balanced)
    for test in required_tests(program, body, part):
        is_own = not test.calls and test.position is Position.RESULT
        if not (is_own and test.op == "==" and isinstance(test.node, n.Binary)):
            continue
        known = len(balanced.sums)
        finder.add_terms(body, test.node.left)
        finder.add_terms(body, test.node.right)
        if len(balanced.sums) > known:
            balanced.equalities.append(test)
    summed = {id(total.read.node) for total in balanced.sums}
    ranges = (read for read in part.reads[bool(part.over) :] if is_range(read.operation))
    if not summed or any(id(read.node) not in summed for read in ranges):
        return None
    # A helper that is also called outside the equalities would see only the written rows there.
    helpers = {id(helper.root) for helper in balanced.helpers.values()}
    for owner, root in ((body, part.node), *((x, x.root) for x in balanced.helpers.values())):
        for call in (node for node in walk(root) if id(node) not in balanced.helpers):
            callee = resolve(program).callee(owner, call) if isinstance(call, n.Call) else None
            if callee and (id(callee.root) in helpers or _reads_range(program, callee)):
                return None
    return balanced


class _SumFinder:
    """Collects the sums among the terms of an equality."""

    def __init__(self, program: Program, part: RuleReads, balanced: Balances) -> None:
        self._program, self._balanced = program, balanced
        self._resolution, self._effects = resolve(program), effects_of(program)
        self._reads = {id(read.node): read for read in part.reads}

    def add_terms(self, body: Body, node: n.Node) -> None:
        """Add the sums that contribute to a number as they are, or with the opposite sign."""
        match node:
            case n.Binary("+" | "-", left, right):
                self.add_terms(body, left)
                self.add_terms(body, right)
            case n.Unary("-", value) | n.Binary("??", value, n.Int()):
                self.add_terms(body, value)
            case n.Block((n.ExprStmt(value) | n.Return(value),)):
                self.add_terms(body, value)
            case n.Name() if let := _definition(self._program, body, node):
                if (var := self._resolution.scopes(body).var(node)) and var.reads == 1:
                    self.add_terms(body, let.value)
            case n.Call() if callee := self._resolution.callee(body, node):
                is_new = id(node) not in self._balanced.helpers
                if is_new and callee.cell is body.cell and _reads_range(self._program, callee):
                    self._balanced.helpers[id(node)] = callee
                    self.add_terms(callee, callee.root)
            case _:
                self._balanced.sums += filter(None, [self._sum(body, node)])

    def _sum(self, body: Body, node: n.Node) -> Sum | None:
        read = self._reads.get(id(node))
        if read is not None:
            is_count = read.operation == "len" and _is_map(read)
            return Sum(body, node, read, None, ()) if is_count else None
        name, rows = _stage(self._program, body, node)
        if name not in _TOTALS:
            return None
        while (stage := _stage(self._program, body, rows))[0] in _ROW_BY_ROW:
            rows = stage[1]
        read = self._reads.get(id(rows))
        if read is None or read.operation not in ("values", "keys") or not _is_map(read):
            return None
        operations = self._effects.within(body, walk(node))
        if any(
            operation.effects & Effect.IMPURE and operation.node is not rows
            for operation in operations
        ):
            return None
        inputs = inputs_of(self._program, body, node)
        selector = read.selector and _input(read.selector)
        if inputs is None or (read.selector and (selector not in inputs or read.field is None)):
            return None
        return Sum(body, node, read, selector or None, inputs)


def has_only_links(program: Program, total: Sum) -> bool:
    """Return whether a sum uses its inputs only to select rows with `==`, so that they seldom vary.

    Any other input, such as a rate in the parent, changes what each row adds.
    """
    tests = (node.body for node in walk(total.node) if isinstance(node, n.Lambda))
    operands = (right for test in tests for _, right in comparisons(test, "=="))
    links = [_input(printed(program, total.body, operand)) for operand in operands]
    return all(given in links for given in total.inputs) and bool(
        total.selector or not total.inputs
    )


def may_add_floats(program: Program, total: Sum) -> bool:
    """Return whether a sum is declared to use a Float, so that its result depends on the order."""
    assert isinstance(total.read.member, n.Slot)
    if _stage(program, total.body, total.node)[0] not in ("sum", "sum_by"):
        return False
    row = total.read.member.type.args[-1:]
    record = program.records.get(row[0].name) if row else None
    floats = (
        {member.name for member in record.fields if member.type.name == "Float"}
        if record
        else set()
    )
    return any(row_type.name == "Float" for row_type in row) or any(
        isinstance(node, n.Float)
        or (isinstance(node, n.Field) and node.name in floats)
        or (isinstance(node, n.Str) and literal_string(node) in floats)
        for node in walk(total.node)
    )


def _is_map(read: Read) -> bool:
    return isinstance(read.member, n.Slot) and read.member.type.name == "Map"


# --- other aggregates -----------------------------------------------------------------------------


def shared_aggregates(
    program: Program, body: Body, part: RuleReads
) -> dict[int, tuple[Input, ...]]:
    """Return the inputs of each aggregate that several rows of a part may need, by its node's id.

    An aggregate is a pipeline over a slot, or a call of a helper that has one.
    """
    has_ids = any(read.rows != "any" for read in part.reads)
    if not has_ids or not any(x.rows == "any" and is_range(x.operation) for x in part.reads):
        return {}
    aggregates: dict[int, tuple[Input, ...]] = {}
    pairs = {id(read.quantifier) for read in part.reads}
    pending: list[n.Node] = (
        [function.body for function in part.lambdas] if part.over else [part.node]
    )
    for node in pending:  # grows during iteration
        if id(node) in pairs or isinstance(node, n.Lambda | n.Assign):
            continue
        if isinstance(node, n.Let) and _is_assigned(program, body, node):
            continue  # its List may be changed in place
        if isinstance(node, n.Name) or not _is_aggregate(program, body, node):
            pending += children(node)
        elif (inputs := inputs_of(program, body, node)) is not None:
            aggregates[id(node)] = inputs
    return aggregates


def _is_aggregate(program: Program, body: Body, node: n.Node) -> bool:
    if operation := effects_of(program).at(body, node):
        return operation.slot is not None and is_range(operation.name)
    if isinstance(node, n.Name):
        let = _definition(program, body, node)
        return let is not None and _is_aggregate(program, body, let.value)
    if isinstance(node, n.Call) and (callee := resolve(program).callee(body, node)):
        return _reads_range(program, callee)
    name, rows = _stage(program, body, node)
    return bool(name) and _is_aggregate(program, body, rows)


def inputs_of(program: Program, body: Body, node: n.Node) -> tuple[Input, ...] | None:
    """Return the variables on which an expression depends, or None if it assigns or calls any."""
    scopes = resolve(program).scopes(body)
    if any(isinstance(x, n.Assign | n.Call) and scopes.var(x) for x in walk(node)):
        return None
    own = {None, *(scopes.var(x) for x in walk(node) if not isinstance(x, n.Name))}
    functions = [scopes.functions.get(id(x)) for x in walk(node) if isinstance(x, n.Lambda)]
    inputs: list[Input] = []
    pending = [node]
    for operand in pending:  # grows during iteration
        if (given := _input(operand)) is None:
            pending += children(operand)
        elif (var := scopes.var(given.variable)) in own or (var and var.function in functions):
            continue
        elif _is_aggregate(program, body, given.variable):  # it may be a query that has not run
            let = _definition(program, body, given.variable)
            if let is None or (more := inputs_of(program, body, let.value)) is None:
                return None
            inputs += more
        else:
            inputs.append(given)
    return tuple(inputs)


def _input(node: n.Node) -> Input | None:
    match node:
        case n.Name():
            return Input(node)
        case n.Field(n.Name() as variable, name) if name not in HIDDEN_FIELDS:
            return Input(variable, name)
        case n.Method(n.Name() as variable, n.INDEX, (n.Int(position),)):
            return Input(variable, position)
    return None


def _stage(program: Program, body: Body, node: n.Node) -> tuple[str, n.Node]:
    """Return the name of a builtin and its first argument, or "" and the node."""
    name, args = builtin_of(program, body, node)
    if args:
        return name, args[0]
    if isinstance(node, n.Field | n.Method) and node.name == "len":
        return "len", node.target
    return "", node


def _definition(program: Program, body: Body, name: n.Name) -> n.Let | None:
    """Return the `let` of a variable that is never assigned."""
    scopes = resolve(program).scopes(body)
    var = scopes.var(name)
    if var is None or var.origin != "let" or var.writes != 1:
        return None
    lets = (node for node in resolve(program).nodes(body) if isinstance(node, n.Let))
    return next((let for let in lets if scopes.var(let) is var), None)


def _is_assigned(program: Program, body: Body, let: n.Let) -> bool:
    var = resolve(program).scopes(body).var(let)
    return var is not None and var.writes > 1


def _reads_range(program: Program, body: Body) -> bool:
    reads = effects_of(program).reached(body, Effect.READ_SLOT)
    return any(is_range(operation.name) for operation, _ in reads)
