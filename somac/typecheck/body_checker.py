"""The traversal of one body in execution order: statements, branches, loops and lambdas."""

from collections.abc import Callable
from typing import NamedTuple, assert_never

from ..frontend import nodes as n
from ..frontend.ast_walk import cached_by_class, children, walk
from ..frontend.base.limits import LOOP_PASSES, RETYPED_LOOPS, TYPE_SIZE, TYPED_DEPTH
from ..frontend.declarations.migrations import result_label
from ..frontend.expansion.form_records import form_record
from ..resolve.code.scopes import Var
from . import model as t
from .context import BodyContext
from .conversions import Action, Conversion, is_widened
from .findings import ABSENT, INEXHAUSTIVE, NodeFacts
from .flow import Changes
from .model import Absence, Type
from .narrowing import always_fails
from .rules import calls, members, operators, patches, patterns
from .rules.builtin_calls import list_literal
from .rules.entity_ids import convert_entity_id
from .rules.enum_links import check_link
from .rules.exhaustiveness import Coverage
from .rules.sequential_types import SequentialTypes
from .rules.suspensions import Suspension, Suspensions
from .rules.unset_variables import check_formatted

_LITERALS: dict[type[n.Node], Type] = {
    **{node: Type(kind) for node, kind in n.SCALAR_LITERAL_TYPES.items() if node is not n.Str},
    n.Unit: t.UNIT,
}
_ERROR = t.shape({"error": t.STRING})
_IMPLICIT = {"_slot_len": t.INT} | dict.fromkeys(("_id", "_from", "_to", "_slot_name"), t.STRING)
"""The variables of guards, effects, invariants and rules."""


class _Loop:
    """The states in which the body of a loop is left early."""

    def __init__(self, mark: tuple[int, bool]) -> None:
        self.mark = mark
        self.exits: list[Changes | None] = []
        self.breaks = False


class _Closure(NamedTuple):
    """A lambda, with the types that its outer variables had when it was created."""

    node: n.Lambda
    captured: dict[Var, Type | None]


class BodyChecker:
    """Infers the type of each node of a body, and collects the mismatches in its context."""

    def __init__(
        self, context: BodyContext, id_type: str = "", sequential: SequentialTypes | None = None
    ) -> None:
        self._sequential = sequential  # set for the handlers that a workflow is lowered to
        self._suspensions = Suspensions(context)
        self._id_type = id_type  # of `_id`, unless that is a String
        self.context, self.flow, self.narrowing = context, context.flow, context.narrowing
        context.infer, context.apply, context.call_lambda = self.infer, self.apply, self.call_lambda
        self._depth = 0
        self._loops: list[_Loop] = []
        self._returned: list[n.Node] | None = None  # the early results of the enclosing lambda
        self._result = context.declarations.result(context.body)
        handler = context.body.handler
        response = handler.response if handler else None
        self._response = context.declarations.type(response) if response else None
        self._is_generic = bool(handler and handler.type_params)
        self._results: list[Type] = []  # what the handler returns, apart from its declared type
        self._sent = t.NEVER  # the known types among the results, for their wire names
        self._annotated: dict[Var | None, Type] = {}
        self._discarded: set[int] = set()  # the nodes whose value is not used
        self._closures: dict[str, _Closure] = {}
        self._lambda_calls = 0
        self._is_trial = False  # whether the facts about nodes are thrown away

    def run(self) -> Type:
        """Check the body, and return the type of a call of it."""
        context, body = self.context, self.context.body
        given = _IMPLICIT if body.handler is None else self._parameters(body.handler)
        if self._id_type:
            given = given | {"_id": context.declarations.type(n.TypeRef(self._id_type))}
        for var in context.scopes.function.variables:
            if var.origin == "param":
                kind = given.get(var.name, t.ANY)
                self.flow.set(var, kind._replace(cause=id(var)) if kind.absence else kind)
        if body.handler is None and isinstance(body.root, n.Block):
            self._discard(body.root)
        self.infer(body.root)
        if not isinstance(body.root, n.Block):
            context.condition(body.root)
        self._check_result(body.root)
        self._suspensions.check_undos()
        context.report_lost_types()
        if self._response is not None:
            return self._response
        if context.declarations.result_ref(body) is None:
            return t.detached(t.join_all(self._results))
        return t.detached(t.join_all([self._result, *self._results]))

    def _parameters(self, handler: n.Handler) -> dict[str, Type]:
        """Return the types of the parameters, and convert those that no call site converts."""
        context, signatures = self.context, self.context.signatures
        found = context.declarations.parameters(handler, signatures.is_authenticated(context.body))
        is_indirect = signatures.is_called_indirectly(context.body)
        for param, wanted in zip(handler.params, found, strict=True):
            how = Conversion(Action.CHECK, wanted, f"parameter '{param.name}' of '{handler.name}'")
            if is_indirect:
                context.coerce(param, t.ANY, how)
        return dict(zip(context.body.params, found, strict=True))

    def _note_layout(self, node: n.Node) -> None:
        """Keep the wire names of a result that is undeclared, or a plain Map or List."""
        context, body, declared = self.context, self.context.body, self._result
        is_vague = declared.dynamic or (declared.item is not None and declared.item.dynamic)
        if is_vague:
            for leaf, kind in context.results(node):
                if body.handler and body.handler.routes:
                    context.check_enum_keys(leaf, kind)
                context.sends_untyped |= t.has_untyped_part(kind)
                self._sent = self._sent if kind.dynamic else t.join(self._sent, kind)
                context.signatures.layouts[id(body.root)] = context.declarations.layouts.of(
                    self._sent
                )
        is_called = context.signatures.is_called(body)
        if context.declarations.result_ref(body) and (is_called or not is_vague):
            context.check_kept_types(node, declared)

    def _check_result(self, node: n.Node) -> None:
        if self.context.declarations.layouts.renamed or self.context.enum_groups:
            self._note_layout(node)
        label = result_label(self.context.body.name)
        if self._response and not self.context.expect(node, self._response, label, False):
            return
        if self._result.dynamic:
            self._results.append(self.context.type(node))
        else:
            self._results.append(self.context.expect_result(node, self._result))

    def infer(self, node: n.Node) -> Type:
        """Type a node, record the type and return it. A statement has the type of its value."""
        facts = self.context.facts
        facts.reset(node)
        kind = _LITERALS.get(type(node))
        if kind is None:
            if self._depth > TYPED_DEPTH:
                facts.too_deep.add(id(node))
                return t.ANY
            self._depth += 1
            rule, takes_checker = _rule_for(node)
            if has_patches := self.context.declarations.has_deep_patches:
                patches.note_partial_reads(self.context, node)
            kind = rule(self if takes_checker else self.context, node)
            if isinstance(node, n.Binary):
                self.context.note_lost_types(node, kind, (node.left, node.right))
            if has_patches and isinstance(node, (n.Field, n.Method)):
                kind = patches.as_read(self.context, node, kind)
            self._depth -= 1
        if not kind.dynamic and kind.kind != "Unit":
            is_checked = kind.absence and not self.context.body.is_test
            kind = kind.optional() if is_checked else kind
            if not kind.declared:
                kind = kind._replace(declared=True)
        if (kind.cause or kind.absence is Absence.CHECKED) and isinstance(node, _PATHS):
            kind = self._narrowed(node, kind)
        if self._sequential is not None:
            kind = self._sequential.adopt(facts, node, kind)
        facts.types[id(node)] = kind
        if kind.inexact and not self._is_trial:
            kind = facts.types[id(node)] = self._widened(node, kind)
        return kind

    def _widened(self, node: n.Node, found: Type) -> Type:
        """Convert a number that may be an Int, where it is read.

        An exact quotient of Ints stays an Int until it is given to a declared Float.
        """
        context = self.context
        if not is_widened(found) or found.quotient:
            return found
        for leaf, kind in context.results(node):
            if kind.may_be_int:
                context.convert(leaf, Action.WIDEN, found)
        return found._replace(inexact=False)

    def _test(self, node: n.Node) -> None:
        self.infer(node)
        self.context.condition(node)

    def _discard(self, node: n.Node | None) -> None:
        """Record that the value of a statement is not used, nor that of its branches."""
        pending = [node]
        while pending:
            match pending.pop():
                case n.Block((*_, last)) | n.ExprStmt(last):
                    pending.append(last)
                case n.If(_, then, otherwise):
                    pending += [then, otherwise]
                case n.Match() as found:
                    self._discarded.add(id(found))
                    pending += [arm.body for arm in found.arms]

    def _narrowed(self, node: n.Node, found: Type) -> Type:
        """Return the type of a value that may be `()`, given the tests that precede it."""
        if self.narrowing.holds(self.narrowing.path(node)):
            self.context.facts.narrowed.add(id(node))
            return found.present if found.absence is Absence.CHECKED else found._replace(cause=0)
        return found._replace(cause=id(node)) if found.cause in (0, t.LOOKUP) else found

    # --- Variables --------------------------------------------------------------------------------

    def _name(self, node: n.Name) -> Type:
        var = self.context.scopes.var(node)
        if var is not None:
            if var in self.narrowing.tested and var.origin != "let":
                self.context.facts.narrowed.add(id(node))
            if self._id_type:
                convert_entity_id(self.context, node, self._id_type)
            return self.flow.get(var) or t.ANY
        info = self.context.resolution.program.variants.get(node.name)
        if info is None or info.decl.shape != "unit":
            return t.ANY
        return Type("Variant", info.type_name, declared=True)

    def _write(self, node: n.Node, kind: Type) -> Var | None:
        var = self.context.scopes.var(node)
        if var is not None:
            is_untyped = kind.dynamic and not t.is_headers(kind)
            self.flow.set(var, t.ANY._replace(cause=kind.cause) if is_untyped else kind)
            self.narrowing.invalidate(var)
        return var

    def _let(self, node: n.Let) -> Type:
        found = self.infer(node.value)
        if node.type is not None:
            wanted = self.context.declarations.type(node.type)
            self._annotated[self.context.scopes.var(node)] = wanted
            self.context.expect(node.value, wanted, f"variable '{node.name}'")
            found = wanted
        var = self._write(node, found)
        if var is not None and found.kind == "Bool":
            self.narrowing.name_condition(var, node.value)
        return t.UNIT

    def _assign(self, node: n.Assign) -> Type:
        context, value = self.context, node.value
        found = self.infer(value)
        before, wanted = self._assigned_variable(node)
        if node.op != "=":
            if before.absence is Absence.CHECKED or before.kind == "Unit":
                message = f"`{node.op}`: `{node.name}` may be `()`, as its type is {before}"
                context.reject(node, message, "give it a default with `??`")
            right = context.present(value, f"`{node.op}`")
            context.facts.operands[id(node)] = before
            found = operators.arithmetic(context, node, node.op[0], before.present, right)
        if wanted is not None:
            context.facts.annotations[id(node)] = wanted
            how = Conversion(Action.CHECK, wanted, f"variable '{node.name}'")
            context.coerce(node, found, how)
            context.fits(value if node.op == "=" else node, found, how)
            may_be_absent = found.absence or found.kind in ("Unit", "Any")
            found = wanted if may_be_absent else wanted.present
        context.facts.assigned[id(node)] = found
        self._write(node, found)
        return t.UNIT

    def _assigned_variable(self, node: n.Assign) -> tuple[Type, Type | None]:
        """Return the type of a variable before an assignment, and its declared type."""
        if self._sequential is not None and (decided := self._sequential.assignment(node)):
            return decided
        var = self.context.scopes.var(node)
        return self.flow.get(var) or t.ANY, self._annotated.get(var)

    # --- Branches ---------------------------------------------------------------------------------

    def _block(self, node: n.Block) -> Type:
        found = t.UNIT
        for statement in node.statements:
            if not self.flow.reachable:
                break
            if statement is not node.statements[-1]:
                self._discard(statement)
            found = self.infer(statement)
        return found if self.flow.reachable else t.NEVER

    def _if(self, node: n.If) -> Type:
        self._test(node.condition)
        mark, results, branches = self.flow.mark(), [], []
        for truth, branch in ((True, node.then), (False, node.otherwise)):
            self.narrowing.assume(node.condition, truth)
            results.append(t.UNIT if branch is None else self.infer(branch))
            branches.append(self.flow.undo(mark))
        self.flow.merge(branches)
        return t.join_all(results)

    def _match(self, node: n.Match) -> Type:
        subject = self.infer(node.subject)
        mark, results, branches = self.flow.mark(), [], []
        covered: list[n.Node] = []
        unit_is_covered = False
        for arm in node.arms:
            open_ended = any(isinstance(p, n.Wildcard | n.Binding) for p in arm.patterns)
            takes_unit = any(map(patterns.matches_unit, arm.patterns))
            present = not takes_unit and (unit_is_covered or not open_ended)
            if present or (node.sugar and len(node.arms) == 1):  # `x ?? fail(…)`
                self.narrowing.set_present(node.subject)
            if subject.members and not node.sugar:
                self.narrowing.forget(node.subject)
            for pattern in arm.patterns:
                patterns.bind(self.context, pattern, subject.present if present else subject)
            if arm.guard is None:
                covered += arm.patterns
                unit_is_covered |= takes_unit
            else:
                self._test(arm.guard)
                self.narrowing.assume(arm.guard, True)
            found = self.infer(arm.body)
            results.append(found if self.flow.reachable else t.NEVER)
            branches.append(self.flow.undo(mark))
        found = t.join_all(results)
        if self._may_find_no_arm(node, covered, found):
            found = found.optional(Absence.CHECKED if subject.declared else Absence.UNCHECKED)
            branches.append({})
        self.flow.merge(branches)
        return found

    def _may_find_no_arm(self, node: n.Match, covered: list[n.Node], result: Type) -> bool:
        """Return whether a `match` may give `()` for want of an arm, and note if it must fail."""
        context, subject = self.context, self.context.type(node.subject)
        rows = [[pattern] for pattern in covered]
        is_total = Coverage(context.declarations).covers(rows, [subject])
        is_used = id(node) not in self._discarded and (
            result.kind not in ("Unit", "Never") or not self._result.dynamic
        )
        if is_used and not is_total:
            message = (
                f"this `match` has no arm for some values of type {subject}, and its result is used"
            )
            context.trap(INEXHAUSTIVE, node, subject, message, "add the missing arms, or `_ -> …`")
        must_match = is_total or is_used
        if must_match:
            context.facts.total.add(id(node))
        return not must_match

    def _require(self, node: n.Require) -> Type:
        if isinstance(node.constraint, n.Binary) and node.constraint.op in operators.ORDERINGS:
            self.narrowing.assume(node.constraint, True)  # `()` fails the comparison, as it should
        self._constraint(node.constraint)
        if node.refusal is not None:
            mark = self.flow.mark()
            self.narrowing.assume(node.constraint, False)
            self.infer(node.refusal.value)
            self.context.send(node.refusal.value)
            if node.refusal.at is not None:
                self._blamed(node.refusal.at)
            self.flow.undo(mark)
        if isinstance(node, n.Fail):
            return self._leave()
        self.narrowing.assume(node.constraint, True)
        return t.UNIT

    def _blamed(self, path: n.Expr) -> None:
        """Check the names after `at`. Nothing is read there, so any part may be `()`."""
        mismatches, reported = self.context.mismatches, len(self.context.mismatches)
        self.infer(path)
        mismatches[reported:] = [x for x in mismatches[reported:] if x.kind != ABSENT]

    def _constraint(self, node: n.Node) -> None:
        """Type the condition of a `require`, which is compared with `true`."""
        self.infer(node)
        self.context.condition(node)

    def _ensure(self, node: n.Ensure) -> Type:
        self._test(node.condition)
        self.narrowing.assume(node.condition, True)
        return t.UNIT

    def _try(self, node: n.Try) -> Type:
        mark, reported = self.flow.mark(), len(self.context.mismatches)
        value = self.infer(node.body)
        self.flow.merge([{}, self.flow.undo(mark)])
        if self.context.body.cell.kind == "test":  # tests provoke errors on purpose
            del self.context.mismatches[reported:]
        value = t.ANY if value.dynamic else value.optional(Absence.UNCHECKED)
        error = t.STRING.optional(Absence.UNCHECKED)._replace(caught=True)
        return t.shape({"value": value, "error": error})

    def _propagate(self, node: n.Propagate) -> Type:
        context, outcome = self.context, self.infer(node.value)
        context.facts.properties.pop(id(node), None)  # a loop is typed several times
        program = context.resolution.program
        if outcome.kind == "Record" and form_record(program, n.TypeRef(outcome.name)):
            context.present(node.value, "`?`")
            context.facts.raising.add(id(node))
            context.facts.properties[id(node)] = "form"
            return (context.declarations.fields(outcome) or {})["value"].present
        errors = context.declarations.errors_in(outcome)
        if errors and self._returned is not None:
            self._returned.append(node.value)
        elif errors and self._raises(errors):
            context.facts.raising.add(id(node))
        elif errors:
            self._results += errors
            if context.declarations.misfit(_ERROR, self._result):
                context.error_result(node, self._result)
        if outcome.members:
            outcome = outcome.only(lambda option: not always_fails(option))
        fields = context.declarations.fields(outcome)
        if fields is not None and "value" in fields:
            value = fields["value"]
            return value if value.absence is Absence.CHECKED else value.present
        unknown = outcome.members or outcome.kind == "Map"
        return t.ANY if unknown else outcome

    def _raises(self, errors: list[Type]) -> bool:
        """Return whether these errors come from `try`, and cannot be the handler's result."""
        context, wanted = self.context, self._response or self._result
        return (
            all(one.is_outcome for one in errors)
            and not context.signatures.is_job(context.body)
            and (self._is_generic or bool(context.declarations.misfit(_ERROR, wanted)))
        )

    def _return(self, node: n.Return) -> Type:
        self.infer(node.value)
        if self._returned is not None:
            self._returned.append(node.value)
        elif self.flow.reachable:
            self._check_result(node.value)
            self._suspensions.note_abort()
        return self._leave()

    def _assignment(self, node: n.Assign) -> Type:
        result = self._assign(node)
        self._suspensions.note_abort()  # a rejection may follow, and keeps the new value
        return result

    def _boundary(self, node: Suspension | n.Undo) -> Type:
        if isinstance(node, n.Undo):
            return self._suspensions.defer(node)
        return self._suspensions.step(node)

    def _leave(self) -> Type:
        self.flow.reachable = False
        return t.NEVER

    # --- Loops ------------------------------------------------------------------------------------

    def _for(self, node: n.For) -> Type:
        self.infer(node.iterable)
        item = self._item(node.iterable)
        if isinstance(self.context.body.handler, n.Workflow):
            item = self._suspensions.loop_item(node, item)
        self.context.facts.assigned[id(node)] = item

        def iteration() -> None:
            self._write(node, item)
            self.infer(node.body)

        self._repeat(node, iteration)
        return t.UNIT if self.context.type(node.body).kind in ("Unit", "Never") else t.ANY

    def _item(self, iterable: n.Expr) -> Type:
        found = self.context.present(iterable, "`for`")
        if found.kind in t.MAPS:
            key = members.listed_key(self.context, iterable, found)
            return t.shape({"key": key, "value": found.element}, name=found.name and "entry")
        scalars = (*t.NUMBERS, "Bool", "Variant", "Bytes")
        if found.declared and found.kind in scalars:
            message = f"`for` takes a List, a Map or a String, got {found}"
            return self.context.reject(iterable, message, "to count, write `range(0, n)`")
        return found._replace(key_of=None) if found.kind == "String" else found.element

    def _while(self, node: n.While) -> Type:
        def iteration() -> None:
            self._test(node.condition)
            self.narrowing.assume(node.condition, True)
            self.infer(node.body)

        if not self._repeat(node, iteration):
            if node.condition == n.Bool(True):
                return self._leave()
            self.narrowing.assume(node.condition, False)
        return t.UNIT

    def _repeat(self, node: n.For | n.While, iteration: Callable[[], None]) -> bool:
        """Type a loop until its variables are stable, and return whether it has a `break`.

        Variables that do not settle, and those of deeply nested loops, become dynamic. The
        mismatches of every pass are kept, because reporting one makes its variable dynamic.
        """
        passes = LOOP_PASSES if len(self._loops) < RETYPED_LOOPS else 1
        assignments = [inner for inner in walk(node.body) if isinstance(inner, n.Assign)]
        self._discard(node.body)
        for left in reversed(range(passes)):
            for inner in assignments:
                var = self.context.scopes.var(inner)
                if not left:
                    self._write(inner, self._annotated.get(var, t.ANY))
                elif var is not None:
                    self.narrowing.invalidate(var)
            loop = _Loop(self.flow.mark())
            self._loops.append(loop)
            iteration()
            self._loops.pop()
            changed = self.flow.merge([{}, *loop.exits, self.flow.undo(loop.mark)])
            if not any(not isinstance(var, Var) or id(node) not in var.loops for var in changed):
                break
        return loop.breaks

    def _jump(self, node: n.Break | n.Continue) -> Type:
        for loop in self._loops[-1:]:
            loop.exits.append(self.flow.since(loop.mark))
            loop.breaks |= isinstance(node, n.Break)
        return self._leave()

    def _each(self, node: n.Each) -> Type:
        self.infer(node.iterable)
        self.apply(node.step, t.list_of(self._item(node.iterable)))
        if node.rest is None:
            return t.ANY
        self._enter(node.rest, t.ANY)
        self.infer(node.rest.body)
        self._check_result(node.rest.body)
        return self._leave()

    # --- Lambdas ----------------------------------------------------------------------------------

    def _enter(self, node: n.Lambda, argument: Type) -> Var | None:
        for outer, copy in self.context.scopes.functions[id(node)].copies.items():
            self.flow.set(copy, self.flow.get(outer))
        return self._write(node, argument)

    def apply(self, node: n.Lambda, argument: Type, tests: bool = False) -> tuple[Type, Type]:
        """Return the type of a lambda's result, and that of the arguments for which it is true.

        If it `tests` its argument, its result is a condition.
        """
        mark, outer = self.flow.mark(), self._returned
        returned = self._returned = []
        var = self._enter(node, argument)
        result = t.join_all([self.infer(node.body), *map(self.context.type, returned)])
        if tests:
            for value in (node.body, *returned):
                self.context.condition(value)
        passed = argument
        if var is not None and var.writes == 1 and not isinstance(node.body, n.Block):
            self.narrowing.assume(node.body, True)
            passed = self._with_present_fields(var, self.flow.get(var) or argument)
        for fact, known in (self.flow.undo(mark) or {}).items():
            if known is None and not isinstance(fact, Var):
                self.flow.set(fact, None)  # the lambda may have deleted that key
        self._returned = outer
        self.context.facts.types[id(node)] = t.LAMBDA
        return result, passed

    def _with_present_fields(self, var: Var, kind: Type) -> Type:
        fields = self.context.declarations.fields(kind) or {}
        tested = {
            name: field.when_read.present
            for name, field in fields.items()
            if field.when_read.absence and self.narrowing.has_field(var, name)
        }
        return t.shape({**fields, **tested}, kind.origin, kind.name) if tested else kind

    def _lambda(self, node: n.Lambda) -> Type:
        """Type a lambda that is not applied on the spot. Its code must work for any argument."""
        self.apply(node, t.ANY)
        function, name = self.context.scopes.functions[id(node)], str(id(node))
        captured = {var: self.flow.get(var) for var in (*function.captures, *function.copies)}
        self._closures[name] = _Closure(node, captured)
        return t.LAMBDA._replace(name=name)

    def call_lambda(self, function: Type, argument: Type, tests: bool) -> Type:
        """Check a stored lambda again for the argument of one call, and return its result type."""
        context, closure = self.context, self._closures.get(function.name)
        self._lambda_calls += 1
        if closure is None or self._lambda_calls > TYPE_SIZE:
            return t.ANY
        facts, was_trial, mark = context.facts, self._is_trial, self.flow.mark()
        context.facts, self._is_trial = NodeFacts(), True
        for var, kind in closure.captured.items():
            self.flow.set(var, kind)
        result, _ = self.apply(closure.node, argument, tests)
        self.flow.undo(mark)
        trial, context.facts, self._is_trial = context.facts, facts, was_trial
        for trap in (*traps.values() for traps in trial.traps.values()):
            if trap.message:
                context.add_trap(trap)
        if tests:
            context.condition(closure.node.body)
        if any(kind.is_time or kind.key for kind in trial.types.values()):
            self._check_dynamic_meaning(closure.node, trial)
        return t.ANY if result.dynamic else result

    def _check_dynamic_meaning(self, function: n.Lambda, trial: NodeFacts) -> None:
        """Report an operation in a stored lambda that only works on a value of known type."""
        for node in walk(function.body):
            operands = children(node) if isinstance(node, n.Binary) and node.op in "+-" else []
            kinds = [trial.types.get(id(one), t.ANY) for one in operands]
            is_timed = (
                isinstance(node, n.Binary) and kinds and operators.time_function(node.op, *kinds)
            )
            conversion = trial.conversions.get(id(node))
            is_keyed = conversion is not None and conversion.action is Action.INT_KEYS
            if (is_timed or is_keyed) and self.context.type(node).kind != trial.types[
                id(node)
            ].kind:
                fix = "write a handler with declared parameters instead"
                self.context.reject(
                    node, "a stored lambda does not know the type of this value", fix
                )

    def _list(self, node: n.ListLit) -> Type:
        items = [self.infer(item) for item in node.items]
        found = list_literal(items)
        is_mixed = found.element.dynamic and bool(t.join_all(items).members)
        is_tuple = is_mixed or node.is_tuple
        found = t.tuple_of(items) if is_tuple else found
        if is_mixed and found.parts and any(one.kind == "Record" for one in items):
            # As `Any`, a scalar among the records would give `()` for each of their fields.
            return found._replace(item=t.join_all(items))
        return found

    def _not(self, node: n.Not) -> Type:
        self.infer(node.operand)
        self.context.condition(node.operand)
        return t.BOOL

    def _string(self, node: n.Str) -> Type:
        found = Type("String", t.JSON_STRING.name if node.value.startswith("{") else "")
        for part in node.parts:
            if isinstance(part, n.Hole) and part.expr and self.context.scopes.runs(part):
                self.context.interpolated.add(id(part.expr))
                found = found._replace(declared=self.infer(part.expr).declared or found.declared)
                check_formatted(self.context, part.expr)
        check_link(self.context, node)
        return found


def _other(checker: BodyChecker, node: n.Node) -> Type:
    for child in children(node):
        checker.infer(child)
    return t.ANY


_PATHS = (n.Field, n.Method, n.Call)


@cached_by_class
def _rule_for(node: n.Node) -> tuple[Callable[..., Type], bool]:
    """Return the rule that types a node, and whether it takes the checker or just its context."""
    if not isinstance(node, n.Code):
        return BodyChecker._boundary if isinstance(node, Suspension | n.Undo) else _other, True
    match node:
        case n.Binary():
            return operators.binary, False
        case n.Unary():
            return operators.unary, False
        case n.Field() | n.Method():
            return members.member, False
        case n.Call():
            return calls.call, False
        case n.Pipe():
            return lambda context, node: t.ANY, False
        case n.Record():
            return calls.record, False
        case n.Later():
            return calls.later, False
        case n.Emit():
            return calls.emit, False
        case n.ExprStmt():
            return lambda context, statement: context.infer(statement.value), False
        case n.Name():
            return BodyChecker._name, True
        case n.ListLit():
            return BodyChecker._list, True
        case n.Not():
            return BodyChecker._not, True
        case n.Str():
            return BodyChecker._string, True
        case n.Let():
            return BodyChecker._let, True
        case n.Assign():
            return BodyChecker._assignment, True
        case n.Block():
            return BodyChecker._block, True
        case n.If():
            return BodyChecker._if, True
        case n.Match():
            return BodyChecker._match, True
        case n.Require():
            return BodyChecker._require, True
        case n.Ensure():
            return BodyChecker._ensure, True
        case n.Try():
            return BodyChecker._try, True
        case n.Propagate():
            return BodyChecker._propagate, True
        case n.Return():
            return BodyChecker._return, True
        case n.For():
            return BodyChecker._for, True
        case n.While():
            return BodyChecker._while, True
        case n.Break() | n.Continue():
            return BodyChecker._jump, True
        case n.Each():
            return BodyChecker._each, True
        case n.Lambda():
            return BodyChecker._lambda, True
        case n.Int() | n.Float() | n.Duration() | n.Percent() | n.Bool() | n.Unit():
            return _other, True  # `infer` looks these up in `_LITERALS`
        case n.PythonCall() | n.ForRows():
            return _other, True
        case _:
            assert_never(node)
