"""The traversal of one body in execution order: statements, branches, loops and lambdas."""

from __future__ import annotations

from collections.abc import Callable

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.limits import LOOP_PASSES, RETYPED_LOOPS, TYPED_DEPTH
from ..resolve.scopes import Var
from . import calls, members, operators, patterns
from . import model as t
from .builtin_calls import list_literal
from .context import BodyContext
from .flow import Changes
from .model import Absence, Type

_LITERALS: dict[type[n.Node], Type] = {
    **{node: Type(kind) for node, kind in n.SCALAR_LITERAL_TYPES.items() if node is not n.Str},
    n.Unit: t.UNIT,
}
_IMPLICIT = {"_slot_len": t.INT} | dict.fromkeys(("_id", "_from", "_to", "_slot_name"), t.STRING)
"""The variables of guards, effects, invariants and rules."""


class _Loop:
    """The states in which the body of a loop is left early."""

    def __init__(self, mark: tuple[int, bool]) -> None:
        self.mark = mark
        self.exits: list[Changes | None] = []
        self.breaks = False


class BodyChecker:
    """Infers the type of each node of a body, and collects the mismatches in its context."""

    def __init__(self, context: BodyContext) -> None:
        self.context, self.flow, self.narrowing = context, context.flow, context.narrowing
        context.infer, context.apply = self.infer, self.apply
        self._depth = 0
        self._loops: list[_Loop] = []
        self._returned: list[Type] | None = None  # the early results of the enclosing lambda
        self._result = context.declarations.result(context.body)

    def run(self) -> None:
        body, declarations = self.context.body, self.context.declarations
        given = _IMPLICIT
        if body.handler is not None:
            given = dict(zip(body.params, declarations.parameters(body.handler), strict=True))
        for var in self.context.scopes.function.variables:
            if var.origin == "param":
                kind = given.get(var.name, t.ANY)
                self.flow.set(var, kind._replace(cause=id(var)) if kind.absence else kind)
        self.infer(body.root)
        self._check_result(body.root)

    def _check_result(self, node: n.Node) -> None:
        label = f"result of '{self.context.body.name}'"
        self.context.expect(node, self._result, label, returned=True)

    def infer(self, node: n.Node) -> Type:
        """Type a node, record the type and return it. A statement has the type of its value."""
        found = _LITERALS.get(type(node))
        if found is None:
            if self._depth > TYPED_DEPTH:
                return t.ANY
            self._depth += 1
            rule = _RULES.get(type(node))
            found = rule(self.context, node) if rule else _FLOW.get(type(node), _other)(self, node)
            self._depth -= 1
            if (found.cause or found.absence is Absence.CHECKED) and isinstance(node, _PATHS):
                found = self._narrowed(node, found)
        self.context.types[id(node)] = found
        return found

    def _narrowed(self, node: n.Node, found: Type) -> Type:
        """Return the type of a value that may be `()`, given the tests that precede it."""
        if self.narrowing.holds(self.narrowing.path(node)):
            return found.present if found.absence is Absence.CHECKED else found._replace(cause=0)
        return found._replace(cause=id(node)) if found.cause in (0, t.LOOKUP) else found

    # --- Variables --------------------------------------------------------------------------------

    def _name(self, node: n.Name) -> Type:
        var = self.context.scopes.var(node)
        if var is not None:
            return self.flow.get(var) or t.ANY
        info = self.context.resolution.program.variants.get(node.name)
        if info is None or info.decl.shape != "unit":
            return t.ANY
        return Type("Variant", info.type_name, declared=True)

    def _write(self, node: n.Node, kind: Type) -> Var | None:
        var = self.context.scopes.var(node)
        if var is not None:
            self.flow.set(var, t.ANY._replace(cause=kind.cause) if kind.dynamic else kind)
            self.narrowing.invalidate(var)
        return var

    def _let(self, node: n.Let) -> Type:
        found = self.infer(node.value)
        var = self._write(node, found)
        if var is not None and found.kind == "Bool":
            self.narrowing.name_condition(var, node.value)
        return t.UNIT

    def _assign(self, node: n.Assign) -> Type:
        context, value = self.context, node.value
        found = self.infer(value)
        before = self.flow.get(context.scopes.var(node)) or t.ANY
        divisor = found if node.op == "/=" else None
        if node.op != "=":
            context.untested.add(before.cause)
            if before.absence is Absence.CHECKED:
                message = f"`{node.op}`: `{node.name}` may be `()`, as its type is {before}"
                context.reject(node, message, "give it a default with `??`")
            right = context.present(value, f"`{node.op}`")
            found = operators.arithmetic(context, node, node.op[0], before.present, right)
        elif isinstance(value, n.Binary) and (value.op, value.left) == ("/", n.Name(node.name)):
            divisor = context.type(value.right)
        truncates = divisor is not None and context.resolution.program.edition is None
        if truncates and divisor is not None and before.kind == divisor.kind == "Int":
            found = before.present
        self._write(node, found)
        return t.UNIT

    # --- Branches ---------------------------------------------------------------------------------

    def _block(self, node: n.Block) -> Type:
        found = t.UNIT
        for statement in node.statements:
            if not self.flow.reachable:
                break
            found = self.infer(statement)
        return found if self.flow.reachable else t.NEVER

    def _if(self, node: n.If | n.IfExpr) -> Type:
        self.infer(node.condition)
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
            if present:
                self.narrowing.set_present(node.subject)
            if subject.members:
                self.narrowing.forget(node.subject)
            for pattern in arm.patterns:
                patterns.bind(self.context, pattern, subject.present if present else subject)
            if arm.guard is None:
                covered += arm.patterns
                unit_is_covered |= takes_unit
            else:
                self.infer(arm.guard)
                self.narrowing.assume(arm.guard, True)
            results.append(self.infer(arm.body))
            branches.append(self.flow.undo(mark))
        found = t.join_all(results)
        if not patterns.is_exhaustive(subject, covered):
            found = found.optional(Absence.CHECKED if subject.declared else Absence.UNCHECKED)
            branches.append({})
        self.flow.merge(branches)
        return found

    def _require(self, node: n.Require) -> Type:
        if isinstance(node.constraint, n.Binary) and node.constraint.op in operators.ORDERINGS:
            self.narrowing.assume(node.constraint, True)  # `()` fails the comparison, as it should
        self._constraint(node.constraint)
        if node.refusal is not None:
            mark = self.flow.mark()
            self.narrowing.assume(node.constraint, False)
            self.infer(node.refusal.value)
            self.flow.undo(mark)
        if node.constraint == n.Bool(False):
            return self._leave()
        self.narrowing.assume(node.constraint, True)
        return t.UNIT

    def _constraint(self, node: n.Node) -> None:
        """Type the condition of a `require`, which is compared with `true`."""
        found = self.infer(node)
        if found.declared and all(one.kind != "Bool" for one in found.options):
            fix = "compare the value, as in `x != ()`"
            self.context.reject(node, f"`require` takes a Bool, got {found}", fix)

    def _ensure(self, node: n.Ensure) -> Type:
        self.infer(node.condition)
        self.narrowing.assume(node.condition, True)
        return t.UNIT

    def _try(self, node: n.Try) -> Type:
        mark, reported = self.flow.mark(), len(self.context.mismatches)
        value = self.infer(node.body)
        self.flow.merge([{}, self.flow.undo(mark)])
        if self.context.body.cell.kind == "test":  # tests provoke errors on purpose
            del self.context.mismatches[reported:]
        value = t.ANY if value.dynamic else value.optional(Absence.UNCHECKED)
        return t.shape({"value": value, "error": t.STRING.optional(Absence.UNCHECKED)})

    def _propagate(self, node: n.Propagate) -> Type:
        found = self.infer(node.value)
        fields = self.context.declarations.fields(found)
        if fields is not None and "value" in fields:
            return fields["value"].present
        unknown = found.members or found.kind in ("Map", "Shape")
        return t.ANY if unknown else found

    def _return(self, node: n.Return) -> Type:
        found = self.infer(node.value)
        if self._returned is None:
            self._check_result(node.value)
        else:
            self._returned.append(found)
        return self._leave()

    def _leave(self) -> Type:
        self.flow.reachable = False
        return t.NEVER

    # --- Loops ------------------------------------------------------------------------------------

    def _for(self, node: n.For) -> Type:
        self.infer(node.iterable)
        item = self._item(node.iterable)

        def iteration() -> None:
            self._write(node, item)
            self.infer(node.body)

        self._repeat(node, iteration)
        return t.UNIT if self.context.type(node.body).kind in ("Unit", "Never") else t.ANY

    def _item(self, iterable: n.Expr) -> Type:
        found = self.context.present(iterable, "`for`")
        if found.kind in t.MAPS:
            key = t.STRING._replace(key_of=self.narrowing.container(iterable))
            return t.shape({"key": key, "value": found.element}, name=found.name and "entry")
        if found.declared and found.kind in (*t.NUMBERS, "Bool"):
            message = f"`for` takes a List, a Map or a String, got {found}"
            return self.context.reject(iterable, message, "to count, write `range(0, n)`")
        return found._replace(key_of=None) if found.kind == "String" else found.element

    def _while(self, node: n.While) -> Type:
        def iteration() -> None:
            self.infer(node.condition)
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
        for left in reversed(range(passes)):
            for inner in () if left else walk(node.body):
                if isinstance(inner, n.Assign):
                    self._write(inner, t.ANY)
            loop = _Loop(self.flow.mark())
            self._loops.append(loop)
            iteration()
            self._loops.pop()
            changed = self.flow.merge([{}, *loop.exits, self.flow.undo(loop.mark)])
            if not any(isinstance(var, Var) and id(node) not in var.loops for var in changed):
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

    def apply(self, node: n.Lambda, argument: Type) -> tuple[Type, Type]:
        """Return the type of a lambda's result, and that of the arguments for which it is true."""
        mark, outer = self.flow.mark(), self._returned
        returned = self._returned = []
        var = self._enter(node, argument)
        result = t.join_all([self.infer(node.body), *returned])
        passed = argument
        if var is not None and var.writes == 1 and not isinstance(node.body, n.Block):
            self.narrowing.assume(node.body, True)
            passed = self._with_present_fields(var, self.flow.get(var) or argument)
        self.flow.undo(mark)
        self._returned = outer
        self.context.types[id(node)] = t.LAMBDA
        return result, passed

    def _with_present_fields(self, var: Var, kind: Type) -> Type:
        fields = self.context.declarations.fields(kind) or {}
        tested = {
            name: field.present
            for name, field in fields.items()
            if field.absence and self.narrowing.has_field(var, name)
        }
        return t.shape({**fields, **tested}, kind.origin, kind.name) if tested else kind

    def _lambda(self, node: n.Lambda) -> Type:
        self.apply(node, t.ANY)
        return t.LAMBDA

    def _string(self, node: n.Str) -> Type:
        found = Type("String", t.JSON_STRING.name if node.value.startswith("{") else "")
        for part in node.parts:
            if isinstance(part, n.Hole) and part.expr and self.context.scopes.runs(part):
                found = found._replace(declared=self.infer(part.expr).declared or found.declared)
        return found


def _other(checker: BodyChecker, node: n.Node) -> Type:
    for child in children(node):
        checker.infer(child)
    return t.ANY


_PATHS = (n.Field, n.Method, n.Call, n.Pipe)

_RULES: dict[type[n.Node], Callable[..., Type]] = {
    n.Binary: operators.binary,
    n.Unary: operators.unary,
    n.AllOf: lambda context, node: operators.logical(context, node.items, True),
    n.AnyOf: lambda context, node: operators.logical(context, node.items, False),
    n.Field: members.member,
    n.Method: members.member,
    n.Call: calls.call,
    n.Pipe: calls.call,
    n.Record: calls.record,
    n.Later: calls.later,
    n.Cancel: calls.later,
    n.Emit: calls.emit,
    n.ListLit: lambda context, node: list_literal([context.infer(item) for item in node.items]),
    n.ExprStmt: lambda context, node: context.infer(node.value),
}

_FLOW: dict[type[n.Node], Callable[..., Type]] = {
    n.Name: BodyChecker._name,
    n.Str: BodyChecker._string,
    n.Let: BodyChecker._let,
    n.Assign: BodyChecker._assign,
    n.Block: BodyChecker._block,
    n.If: BodyChecker._if,
    n.IfExpr: BodyChecker._if,
    n.Match: BodyChecker._match,
    n.Require: BodyChecker._require,
    n.Ensure: BodyChecker._ensure,
    n.Try: BodyChecker._try,
    n.Propagate: BodyChecker._propagate,
    n.Return: BodyChecker._return,
    n.For: BodyChecker._for,
    n.While: BodyChecker._while,
    n.Break: BodyChecker._jump,
    n.Continue: BodyChecker._jump,
    n.Each: BodyChecker._each,
    n.Lambda: BodyChecker._lambda,
}
