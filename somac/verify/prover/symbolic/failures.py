"""Runs a step so that its failure condition covers every way in which a node can reject it.

The proof of a rule may overlook a failure, because a failed transaction changes nothing. The proof
that an entity advances may not, so here whatever is not modelled exactly may fail.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.catalogue.builtins import RUN_OPERATIONS
from ....frontend.program import Program
from ....frontend.source import Span
from ....plan.workflow_loops import always_leaves
from ....resolve.access.audiences import audience_of, channels_of
from ....resolve.access.policies import RowPolicy, policies_of
from ....resolve.annotations.unique_fields import field_path, unique_fields
from ....resolve.code.bodies import Body
from ....resolve.code.name_resolution import BuiltinCall
from ....typecheck.conversions import Action
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE, State
from ..memory_model.type_paths import row_type
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from .conversions import is_static
from .declared_types import argument, within_bounds
from .execution import Execution, Progress, Write, stored_row
from .file_failures import may_need_content, may_reject_file
from .interpreter import Interpreter
from .run_operations import RunOperations

_BOUNDS = dict.fromkeys(v.EXACT, ("ge", "gt", "le", "lt")) | dict.fromkeys(
    (v.STRING, v.LIST), ("min_length", "max_length")
)
_DEPTH = 3  # to which `within_bounds` follows a type


@dataclass
class FallibleExecution(Execution):
    """An execution that tells its `premises` from its `failures`, which have their statements.

    `rejections` are the conditions of those failures that certainly have a status below 500.
    """

    premises: list[Term] = field(default_factory=list)
    failures: list[tuple[Term, n.Node | None]] = field(default_factory=list)
    statement: n.Node | None = None
    rejections: list[Term] = field(default_factory=list)

    def fail(self, condition: Term = TRUE) -> None:
        if (reached := t.and_(self.alive, condition)) is not FALSE and not reached.free:
            self.failures.append((reached, self.statement))
        super().fail(condition)

    def assume(self, condition: Term) -> None:
        if self.bound:
            super().assume(condition)
        else:
            self.premises.append(t.implies(self.alive, condition))


class WorkflowExecution(FallibleExecution):
    """A workflow's transaction in the proof of a rule.

    An unknown that breaks an assumption fails, as in `Execution`, but no `try` can catch that.
    """

    def assume(self, condition: Term) -> None:
        if self.bound:
            super().assume(condition)
        else:
            self.now.doomed = t.or_(self.now.doomed, t.and_(self.alive, t.not_(condition)))

    def end_attempt(self, before: Progress) -> Term:
        doomed, failed = self.now.doomed, super().end_attempt(before)
        self.now.doomed = t.or_(before.doomed, t.and_(doomed, t.not_(before.failed)))
        return failed


class FallibleInterpreter(Interpreter):
    """Adds the failures that `Interpreter` leaves out.

    `cancels` has the condition, handler and arguments of each `cancel`, without arguments in a
    loop. `kept` is the slot and key of a row to which the running job keeps its user's rights.
    """

    run: FallibleExecution

    def __init__(self, context: Context, run: FallibleExecution) -> None:
        super().__init__(context, run)
        self.cancels: list[tuple[Term, Body | None, list[Value]]] = []
        self.kept: tuple[n.Slot, Term] | None = None
        self._values: dict[int, Value] = {}
        self._loop_depth = 0
        self._generated = context.program.generated_spans
        self._operations = RunOperations(self, self._reject)

    def value(self, node: n.Node) -> Value:
        if isinstance(node, n.Propagate) and node.span in self._generated:
            outcome = self.value(node.value)
            self.run.fail(outcome.field("error").is_(v.STRING))
            self._values[id(node)] = self._converted(node, outcome.field("value"))
            return self._values[id(node)]
        if (
            self._generated
            and isinstance(node, n.For | n.While)
            and _runs_at_most_once(self.context, node)
        ):
            return self._first_iteration(node)
        run, outer, first = self.run, self.run.statement, len(self.run.now.writes)
        before, is_loop = run.now.state, isinstance(node, n.For | n.While | n.Each)
        run.statement = node if isinstance(node, n.Stmt) else outer
        self._loop_depth += is_loop
        run.may_fail(t.boolean(isinstance(node, n.While | n.Each)))  # It may never end.
        result = self._values[id(node)] = super().value(node)
        run.may_fail(t.boolean(may_need_content(self.context, self.frame.body, node)))
        for row in filter(None, (audience.value for audience in audience_of(node))):
            self.value(row)
        if channels := channels_of(node):  # A List may be too long.
            run.may_fail(t.not_(self.value(channels).is_(v.STRING)))
        if isinstance(node, n.Later):
            self._check_job(node)
        elif isinstance(node, n.Method):
            self._check_operation(node)
        for write in (write for write in run.now.writes[first:] if write.node is node):
            run.may_fail(TRUE if self._is_limited(write) else self._may_collide(write, before))
        self._loop_depth -= is_loop
        run.statement = outer
        return result

    def _first_iteration(self, node: n.For | n.While) -> Value:
        """Run a loop that returns from its first iteration, as one that reaches a step does."""
        run = self.run
        if isinstance(node, n.While):
            is_entered = self.ops.truthy(self.value(node.condition))
        else:
            items, position = self.value(node.iterable), run.fresh("String")
            items = v.choice(items.is_(v.LIST), items.only(v.LIST), run.unknown((v.LIST,)))
            is_entered = t.lt(t.ZERO, items.size)
            run.assume(t.implies(is_entered, items.member(position)))
            self.bind(node, v.item_of(items, position))
        return self.branch(is_entered, partial(self.value, node.body), run.unknown)

    def _is_bookkeeping(self, node: n.Node, declared: n.TypeRef) -> bool:
        """Return whether a workflow only passes on a value that it has stored with this type."""
        is_result = isinstance(node, n.Propagate) or (
            isinstance(node, n.Call)
            and not (self.context.program.is_generated(node.name) or node.name in RUN_OPERATIONS)
        )
        is_own = node.span in self._generated and not is_result
        if not (is_own and self._types.declarations.is_constrained(declared)):
            return is_own
        fixed = self._validated_at(node)
        return fixed is not None and (
            isinstance(node, n.Record) or getattr(node, "name", "") in fixed
        )

    def _validated_at(self, node: n.Node) -> set[str] | None:
        starts = {flow.start for flow in self.context.program.workflows}
        is_starting = any(body.name in starts for body in self._stack)
        return None if is_starting else self._validated.get(node.span)

    @cached_property
    def _validated(self) -> dict[Span, set[str]]:
        """The unchanged parameters at each span of a workflow that stores no other constraints.

        The transaction that starts a run has validated those.
        """
        spans: dict[Span, set[str]] = {}
        for flow in self.context.program.workflows:
            changed = {x.name for x in walk(flow.node) if isinstance(x, n.Assign | n.Let)}
            fixed = {param.name for param in flow.node.params} - changed
            fields = self.context.program.records[flow.record].fields
            others = (field.type for field in fields if field.name not in fixed)
            if not (any(map(self._types.declarations.is_constrained, others))):
                spans |= dict.fromkeys(flow.spans, fixed)
        return spans

    def _try(self, node: n.Try) -> Value:
        """Be exact for the `try` of a workflow, which turns a rejection into an abort."""
        run = self.run
        outer, run.rejections = run.rejections, []
        result = self._attempted(node) if node.span in self._generated else super()._try(node)
        run.rejections = outer
        return result

    def _attempted(self, node: n.Try) -> Value:
        run, before = self.run, self.run.begin_attempt()
        value = self.value(node.body)
        failed, status = run.end_attempt(before), run.fresh("Int")
        is_overrated = t.and_(t.or_(*run.rejections), t.le(t.number(500), status))
        run.failures = [failure for failure in run.failures if failure[0] not in run.rejections]
        fields = {
            "value": v.choice(failed, v.NULL, value),
            "error": v.choice(failed, run.unknown((v.STRING,)), v.NULL),
            "status": v.of_int(t.ite(is_overrated, t.number(409), status)),
        }
        return v.of_map(fields, t.number(len(fields)))

    def _member(self, node: n.Method | n.Field) -> Value:
        if node.span not in self._generated:
            return super()._member(node)
        if isinstance(node, n.Field) and self._types.field_access(node) == "failure":
            return self.value(node.target).field(node.name)
        run, slot = self.run, getattr(node.target, "name", "")
        failed, count, result = run.now.failed, len(run.failures), super()._member(node)
        # The index of a part is a valid key.
        is_part = any(slot == flow.parts for flow in self.context.program.workflows)
        is_valid = is_part or self._validated_at(node) is not None
        if self.context.program.is_generated(slot) and is_valid:
            run.now.failed, run.failures[count:] = failed, []
        return result

    def _require(self, node: n.Require) -> None:
        run, is_unmet = self.run, t.not_(self._constraint(node.constraint))
        if node.refusal and self._generated:
            with run.when(is_unmet):  # An error in the message is no rejection.
                self.value(node.refusal.value)
        is_rejection = node.refusal is None or node.refusal.status < 500
        (self._reject if is_rejection else run.fail)(is_unmet)

    def _reject(self, condition: Term) -> None:
        if not self.run.bound:
            self.run.rejections.append(t.and_(self.run.alive, condition))
        self.run.fail(condition)

    def _is_limited(self, write: Write) -> bool:
        owner = self.context.tables.owners[write.table.name]
        if isinstance(owner, n.Machine):
            return any(prop.name == "max_instances" for prop in owner.properties)
        if write.value and may_reject_file(self.context, write.table):
            return True
        return write.table.annotations.may_reject_write

    def _may_collide(self, write: Write, before: State) -> Term:
        """Return the condition that a write gives a row new values in a `unique` field."""
        table, slot = write.table, self.context.tables.owners[write.table.name]
        if not (isinstance(slot, n.Slot) and write.key and write.value):
            return FALSE
        old, new = stored_row(self.context.types, before, table, write.key), write.value
        names = [
            field_path(x)[0][0] for own in unique_fields(self.context.program, slot) for x in own
        ]
        same = (self.ops.same(v.field_of(old, x), v.field_of(new, x), slot) for x in names)
        return t.not_(t.and_(before.has(table.name, write.key), *same)) if names else FALSE

    def _check_operation(self, node: n.Method) -> None:
        found = self._resolution.slot(self.frame.body, node.target)
        if found is None or not node.args:
            return
        slot, is_appended = found[1], node.name == "append"
        if slot.type.args[1:] and not is_appended and slot.type.args[0] != n.TypeRef(v.STRING):
            self._require_type(slot.type.args[0], node.args[0])
        if (is_appended or node.args[1:]) and (declared := row_type(slot)):
            self._require_type(declared, node.args[-1])

    def _check_job(self, node: n.Later) -> None:
        callee = self._resolution.handler(self.frame.body.cell, node.name)
        params = callee.handler.params if callee and callee.handler else ()
        for param, arg in zip(params, node.args, strict=False):
            self._require_type(param.type, arg)
        self.run.may_fail(t.boolean(not all(map(_is_valid_option, node.options))))
        if isinstance(node, n.Cancel):
            is_repeated = self._loop_depth or self.run.bound
            args = [] if is_repeated else [self._values[id(arg)] for arg in node.args]
            self.cancels.append((TRUE if is_repeated else self.run.now.path, callee, args))

    def _require_type(self, declared: n.TypeRef, node: n.Node) -> None:
        program, value = self.context.program, self._values[id(node)]
        is_typed = is_static(program, node)
        if not self._is_bookkeeping(node, declared):
            self.run.may_fail(t.not_(fits(self.context, declared, value, is_typed)))

    def _converted(self, node: n.Node, value: Value) -> Value:
        """Replace the blanket failure of a type check by the condition that the value fits."""
        conversion, run, program = self._types.conversion(node), self.run, self.context.program
        if conversion and conversion.action == Action.ENTITY_ID and conversion.layout != v.INT:
            run.may_fail(t.boolean(not value.declared))
        is_check = conversion and conversion.action is Action.CHECK
        if not (conversion and is_check and conversion.wanted.ref) or conversion.first:
            return super()._converted(node, value)
        failed, count = run.now.failed, len(run.failures)
        result = super()._converted(node, value)
        run.now.failed, run.failures[count:] = failed, []
        if self._is_bookkeeping(node, declared := conversion.wanted.ref):
            has_parts = declared.name == v.LIST and not (is_static(program, node) or run.bound)
            return argument(program, run.new_name(), declared) if has_parts else result
        run.may_fail(t.not_(fits(self.context, conversion.wanted.ref, value, False)))
        return result

    def _call(self, node: n.Call) -> Value:
        if operation := RUN_OPERATIONS.get(node.name):
            is_repeated = bool(self._loop_depth or self.run.bound)
            return self._operations.perform(operation, node, is_repeated)
        target = self._resolution.call(self.frame.body, node)
        if not (isinstance(target, BuiltinCall) and node.name == "publish" and len(node.args) == 2):
            return super()._call(node)
        stream, payload = map(self.value, node.args)
        self.run.may_fail(t.or_(t.boolean(not stream.literal), payload.is_(v.OTHER)))
        return self.run.unknown()

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value:
        call = partial(super().call, body, args, node)
        for policy in policies_of(self.context.program):
            if policy.body.root is body.root:
                is_kept = self._keeps_rights(policy, args[1], args[2:])
                count = len(self.run.failures)
                result = self.branch(is_kept, lambda: v.of_bool(TRUE), call)
                del self.run.failures[count:]  # The access that the policy denies is what fails.
                return result
        return call()

    def _keeps_rights(self, policy: RowPolicy, key: Value, rows: Sequence[Value]) -> Term:
        """Return the condition that a policy is about the job's row, with the same fields."""
        if self.kept is None or self.kept[0] is not policy.slot or policy.node.of_changes:
            return FALSE
        context, (slot, own_key) = self.context, self.kept
        uses_caller = n.Name(policy.body.params[0]) in self._resolution.nodes(policy.body)
        if not uses_caller or {"read", "update"}.isdisjoint(policy.operations):
            return FALSE
        table = context.tables.of("slot", slot)
        stored = stored_row(context.types, BEFORE, table, own_key)
        pairs = [(row, stored) for row in rows]
        if record := context.program.records.get((row_type(slot) or slot.type).name):
            bodies = context.graph.reachable([policy.body])
            nodes = (*self._resolution.nodes(body) for body in bodies)
            read = {node.name for node in nodes if isinstance(node, n.Field)}
            names = [field.name for field in record.fields if field.name in read]
            pairs = [(v.field_of(a, x), v.field_of(b, x)) for a, b in pairs for x in names]
        same = (self.ops.same(a, b, policy.node) for a, b in pairs)
        return t.and_(t.eq(self.ops.text(key), own_key), BEFORE.has(table.name, own_key), *same)


def _runs_at_most_once(context: Context, loop: n.For | n.While) -> bool:
    has_jumps = any(isinstance(node, n.Break | n.Continue) for node in walk(loop))
    return not has_jumps and always_leaves(context.program, loop.body)


def _is_valid_option(option: n.Option) -> bool:
    """Return whether an option of a job is accepted whatever the data."""
    return option.word not in ("in", "at") or isinstance(option.value, n.Int | n.Duration)


def fits(context: Context, declared: n.TypeRef, value: Value, is_typed: bool = False) -> Term:
    """Return a condition under which a type accepts a value. One that `is_typed` has its shape."""
    program = context.program
    if not _has_only_bounds(program, declared, _DEPTH):
        record = program.records.get(declared.name)
        if record is None or declared.constraints or not value.may_be(v.MAP):
            return FALSE
        for member in record.fields:
            is_checked = _has_only_bounds(program, member.type, _DEPTH - 1, not member.default)
            if not (is_checked or _is_copied(context, declared, member, value)):
                return FALSE
    shape = TRUE if is_typed else _has_shape(program, declared, value)
    return t.and_(shape, within_bounds(program, declared, value))


def _is_copied(context: Context, record: n.TypeRef, member: n.Param, value: Value) -> bool:
    """Return whether a String field comes from the same field of a stored row of this type."""
    atom = value.field(member.name).atom
    if member.type.name != v.STRING or not t.has_role(atom, "column"):
        return False
    slot = context.tables.owners[atom.data.name]
    is_same_field = atom.data.path == (f".{member.name}",)
    return is_same_field and isinstance(slot, n.Slot) and row_type(slot) == record


def _has_shape(program: Program, declared: n.TypeRef, value: Value) -> Term:
    is_absent = value.is_(v.UNIT) if declared.optional else FALSE
    if (record := program.records.get(declared.name)) and value.may_be(v.MAP):
        has_others = not {*(value.names or ())} <= {field.name for field in record.fields}
        fields = (_has_shape(program, x.type, value.field(x.name)) for x in record.fields)
        return t.or_(is_absent, t.and_(value.is_(v.MAP), t.boolean(not has_others), *fields))
    if declared.name in v.ANY and not declared.args:
        return t.or_(is_absent, value.is_(declared.name))
    return TRUE if declared.name == "Any" else is_absent


def _has_only_bounds(
    program: Program, declared: n.TypeRef, depth: int, counts: bool = True
) -> bool:
    """Return whether `within_bounds` has all constraints in a type. It has none unless `counts`."""
    for constraint in declared.constraints:
        is_bound = constraint.name in _BOUNDS.get(declared.name, ())
        if not (counts and is_bound and isinstance(constraint.args[0], n.Int | n.Duration)):
            return False
    parts = [(arg, declared.name == v.LIST) for arg in declared.args]
    if record := program.records.get(declared.name):
        parts += ((x.type, bool(x.type.constraints) or not x.default) for x in record.fields)
    for variant in program.sums.get(declared.name, {}).values():
        parts += ((part, False) for part in (*variant.types, *dict(variant.fields).values()))
    return all(
        depth and _has_only_bounds(program, part, depth - 1, counts and is_followed)
        for part, is_followed in parts
    )
