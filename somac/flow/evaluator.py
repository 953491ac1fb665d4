"""Evaluates code to fingerprinted values, along all branches and into all helpers.

It knows the control flow of the language. Each client's `Operations` say what builtins and
slots do.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from typing import Protocol

from somart.core.model.workflow_spec import UNTIL

from ..frontend import nodes as n
from ..frontend.ast_walk import children, conjuncts, walk
from ..frontend.catalogue.builtins import has_trait
from ..frontend.program import Program, per_program
from ..frontend.source import Span
from ..resolve.access.rights import is_exempt
from ..resolve.code.bodies import Body
from ..resolve.code.name_resolution import HandlerCall, LocalCall, resolve
from ..resolve.code.scopes import Scopes, Var
from ..typecheck import ProgramTypes, infer
from ..typecheck.rules.suspensions import Suspension
from . import values as v
from .limits import NODES_PER_ROUTE
from .trace import Condition, Kind, Path, Step, Trace, all_hold
from .typed_values import narrowed
from .values import NEVER, UNIT, Value
from .wording import argument_text, one_line


@dataclass
class Frame:
    """One call of a body or a lambda, which began after `depth` conditions.

    Each variable has its value and the number of conditions at its declaration. `words` has the
    source of the arguments, and `breaks` the conditions under which the current loop ends early.
    """

    body: Body
    scopes: Scopes
    depth: int
    variables: dict[Var, tuple[Value, int]] = field(default_factory=dict)
    words: dict[str, str] = field(default_factory=dict)
    returns: list[tuple[Path, Value]] = field(default_factory=list)
    breaks: list[Value] = field(default_factory=list)


class Operations(Protocol):
    """What a client makes of everything but control flow."""

    def name(self, node: n.Name) -> Value: ...
    def member(self, node: n.Field | n.Method) -> Value: ...
    def builtin(self, node: n.Call) -> Value: ...
    def python(self, node: n.PythonCall) -> Value: ...
    def unfollowed(self, bodies: list[Body], args: Sequence[Value], node: n.Node) -> Value: ...
    def emit(self, node: n.Emit) -> None: ...
    def later(self, node: n.Later) -> None: ...


class Evaluator:
    """Evaluates one entry point into its `trace`.

    Unless it `keeps_order`, the operands of `&&` and `||` may be in any order. That matters only
    if one of them fails.
    """

    _frame: Frame

    def __init__(
        self,
        program: Program,
        trace: Trace,
        operations: Callable[[Evaluator], Operations],
        keeps_order: bool = False,
        types: ProgramTypes | None = None,
    ) -> None:
        self._program = program
        self._trace = trace
        self._keeps_order = keeps_order
        self._resolution = resolve(program)
        self._types = types or infer(program)
        self._operations = operations(self)
        self._stack: list[Body] = []
        self._nodes = 0
        self._has_left = False  # by `return`, `break` or `continue`

    @property
    def body(self) -> Body:
        return self._frame.body

    def text(self, node: n.Node) -> str:
        return one_line(node, self._frame.words)

    # --- Calls ------------------------------------------------------------------------------------

    def call(self, body: Body, args: Sequence[Value], written: Sequence[n.Node] = ()) -> Value:
        """Return the result of a body. `written` are the expressions of its first arguments."""
        trace, outer_rights = self._trace, self._trace.as_system
        trace.as_system |= is_exempt(body)
        is_recursive = any(caller.root is body.root for caller in self._stack)
        if self._nodes > NODES_PER_ROUTE or is_recursive:
            result = self._operations.unfollowed([body], args, body.handler or body.root)
        else:
            trace.has_commits |= self._program.is_in_workflow(body.root.span)
            self._stack.append(body)
            result = self._enter(self._new_frame(body, args, written), body.root)
            self._stack.pop()
        trace.as_system = outer_rights
        return result

    def _new_frame(self, body: Body, args: Sequence[Value], written: Sequence[n.Node]) -> Frame:
        frame = Frame(body, self._resolution.scopes(body), len(self._trace.path))
        params = body.handler.params if body.handler else ()
        variables = [var for var in frame.scopes.function.variables if var.origin == "param"]
        for at, var in enumerate(variables):
            value = args[at] if at < len(args) else UNIT
            if at < len(params):
                default = params[at].default
                value = v.apply(repr(default)) if default and at >= len(args) else value
                value = self._converted(params[at], value)
            frame.variables[var] = value, frame.depth
        for name, arg in zip(body.params, written, strict=False):
            is_generated = isinstance(arg, n.Name) and arg.span.text != arg.name  # `map(helper)`
            if not is_generated and (text := argument_text(self.text(arg))):
                frame.words[name] = text
        return frame

    def _enter(self, frame: Frame, root: n.Node) -> Value:
        outer, path = getattr(self, "_frame", frame), self._trace.path
        self._frame = frame
        result = self.value(root)
        for conditions, value in reversed(frame.returns):
            result = v.choice(all_hold(conditions), value, result)
        self._frame, self._trace.path, self._has_left = outer, path, False
        return result

    def _lambda(self, node: n.Lambda) -> Value:
        """Return a lambda. Its digest is that of a call, for when it is stored or passed on."""
        function = self.function(node)
        with self._trace.inside(v.apply("lambda")):
            result = function(v.apply("parameter", self._trace.scope))
        return replace(v.apply("lambda", result), call=function)

    def function(self, node: n.Lambda) -> Callable[[Value], Value]:
        """Return what applies a lambda, with the values that its variables have now."""
        frame, captured = self._frame, dict(self._frame.variables)
        for outer, copy in frame.scopes.functions[id(node)].copies.items():
            captured[copy] = captured.get(outer, (UNIT, 0))
        words = {name: text for name, text in frame.words.items() if name not in node.params}

        def call(argument: Value) -> Value:
            depth = len(self._trace.path)
            variables = {**captured, frame.scopes.variables[id(node)]: (argument, depth)}
            return self._enter(Frame(frame.body, frame.scopes, depth, variables, words), node.body)

        return call

    def _call(self, node: n.Call) -> Value:
        target = self._resolution.call(self.body, node)
        if not isinstance(target, HandlerCall | LocalCall):
            return self._operations.builtin(node)
        args = [self.value(arg) for arg in node.args]
        if isinstance(target, HandlerCall):
            return self.call(target.body, args, node.args)
        function = self._variable(target.var)
        if function.call is None or self._nodes > NODES_PER_ROUTE:
            return self._operations.unfollowed([], [function, *args], node)
        return function.call(args[0] if len(args) == 1 else v.apply("arguments", *args))

    # --- Expressions ------------------------------------------------------------------------------

    def value(self, node: n.Node) -> Value:
        """Evaluate an expression, a statement or a block."""
        self._nodes += 1
        return self._converted(node, self._unconverted(node))

    def _converted(self, node: n.Node, value: Value) -> Value:
        conversion = self._types.conversion(node)
        while conversion:
            if conversion.omit and conversion.wanted.ref:
                value = narrowed(self._program, value, conversion.wanted.ref)
            conversion = conversion.first
        return value

    def _unconverted(self, node: n.Node) -> Value:
        match node:
            case n.Name():
                var = self._frame.scopes.var(node)
                return self._variable(var) if var else self._operations.name(node)
            case n.Int(amount) | n.Duration(amount) | n.Float(amount) | n.Percent(amount):
                return v.apply(f"number {amount!r}")
            case n.Bool(truth):
                return v.TRUE if truth else v.negation(v.TRUE)
            case n.Unit():
                return UNIT
            case n.Str():
                return self._string(node)
            case n.Binary():
                return self._binary(node)
            case n.Unary("!", operand) | n.Not(operand):
                return v.negation(self.value(operand))
            case n.Unary(operator, operand):
                return v.apply(operator, self.value(operand))
            case n.Field() | n.Method():
                return self._operations.member(node)
            case n.Call():
                return self._call(node)
            case n.Lambda():
                return self._lambda(node)
            case n.ListLit(items):
                values = [self.value(item) for item in items]
                return v.with_item(v.apply("list", *values), reduce(v.either, values or [UNIT]))
            case n.Record(name, fields):
                whole = v.record({label: self.value(part) for label, part in fields})
                return (
                    v.like(v.apply(name, whole), whole) if name in self._program.variants else whole
                )
            case n.PythonCall():
                return self._operations.python(node)
        return self._control(node)

    def _variable(self, var: Var) -> Value:
        return self._frame.variables.get(var, (UNIT, 0))[0]

    def _string(self, node: n.Str) -> Value:
        parts = [
            v.string(part) if isinstance(part, str) else self.value(part.expr or part)
            for part in self._frame.scopes.parts(node)
        ]
        if all(part.literal is not None for part in parts):
            return v.string("".join(part.literal or "" for part in parts) or node.value)
        return v.apply("interpolation", *parts)

    def _binary(self, node: n.Binary) -> Value:
        operator, left = node.op, self.value(node.left)
        if operator == "??":
            is_absent = Condition(v.equality(left, UNIT), f"{self.text(node.left)} == ()")
            return self._branch(is_absent, lambda: self.value(node.right), lambda: left)
        if operator in ("&&", "||"):
            is_needed = Condition(left if operator == "&&" else v.negation(left))
            right = self._branch(is_needed, lambda: self.value(node.right), lambda: NEVER)
            for operand, value in ((node.left, left), (node.right, right)):
                if v.CALLER in value.uses:
                    self._trace.words.setdefault(value.digest, self.text(operand))
            if self._keeps_order:
                return v.outcome(f"{operator} in order", left, right)
            return v.junction(operator, (left, right))
        right = self.value(node.right)
        match operator:
            case "==":
                return v.equality(left, right)
            case "!=":
                return v.negation(v.equality(left, right))
            case "<" | "<=":
                return v.outcome(operator, left, right)
            case ">" | ">=":
                return v.outcome(operator.replace(">", "<"), right, left)
        whole = v.apply(operator, left, right)
        return v.with_either(whole, left, right, v.either) if left.item or right.item else whole

    # --- Control flow -----------------------------------------------------------------------------

    def _control(self, node: n.Node) -> Value:
        match node:
            case n.Block(statements):
                return self._block(statements)
            case n.ExprStmt(value) if wait := _wait_at(self._program, node.span):
                return self._wait(wait, value)
            case n.ExprStmt(value):
                return self.value(value)
            case n.If(n.Bool(True) as test, then, None) if (
                test.span == then.span
            ):  # the `else` of a workflow's step
                fails = Condition(
                    self._trace.drawn("step"), "the step fails", opposite_text="it succeeds"
                )
                return self._branch(fails, lambda: self.value(then), lambda: UNIT)
            case n.If(test, then, otherwise):
                is_own = len(self._stack) == 1
                return self._branch(
                    Condition(self.value(test), self.text(test), is_own),
                    lambda: self.value(then),
                    lambda: self.value(otherwise) if otherwise else UNIT,
                )
            case n.Match(subject, arms):
                return self._match(node, self.value(subject), arms)
            case n.Try(attempt):
                return self._try(attempt)
            case n.Propagate(operand) if self._types.is_of_form(node):
                return self._form_value(self.value(operand))
            case n.Propagate(operand):
                return self._propagate(self.value(operand))
            case n.Return(value):
                return self._return(self.value(value))
            case n.Break() | n.Continue():
                if isinstance(node, n.Break):
                    self._frame.breaks.append(all_hold(self._trace.path))
                self._has_left = True
                return NEVER
            case n.Require() | n.Ensure():
                return self._require(node)
        return self._statement(node)

    def _statement(self, node: n.Node) -> Value:
        match node:
            case n.Let(_, value):
                self._bind(node, self.value(value))
            case n.Assign():
                self._assign(node)
            case n.For(name, iterable):
                names = self.text(node.pattern) if node.pattern else name
                self._loop(node, self._items(iterable), f"for {names} in {self.text(iterable)}")
            case n.While(test):
                self._loop(node, UNIT, f"while {self.text(test)}")
            case n.Each(_, iterable, step, rest):
                self._trace.has_commits = True
                self._trace.commits += 1
                self.function(step)(self._items(iterable))
                return self.function(rest)(UNIT) if rest else UNIT
            case n.Emit():
                self._operations.emit(node)
            case n.Later():
                self._operations.later(node)
            case Suspension(_, may_lack_result):
                self._trace.commits += 1
                # After an `else` that goes on, a check in the step protects nothing.
                return self._opaque(node, "a step that may fail" if may_lack_result else "a step")
            case _:  # such as the `undo` of a workflow
                return self._opaque(node, type(node).__name__)
        return UNIT

    def _opaque(self, node: n.Node, name: str) -> Value:
        with self._trace.inside(v.apply(name)):
            result = v.apply(name, *map(self.value, children(node)))
        self._has_left = False
        return result

    def _wait(self, step: n.Step, test: n.Node) -> Value:
        """Evaluate `until`, which lets a run go on like a `require`, unless it has a timeout."""
        holds = v.outcome(f"until {step.options!r}", self.value(test))
        self._trace.reject(Condition(holds, self.text(test)).opposite, test)
        return UNIT

    def _block(self, statements: Sequence[n.Stmt]) -> Value:
        last = UNIT
        for statement in statements:
            last = self.value(statement)
            if self._has_left or (last is NEVER and isinstance(statement, n.Require)):
                return NEVER
            if statement is not statements[-1] and _may_validate(statement, last):
                is_invalid = Condition(v.outcome("fails", last), f"!({self.text(statement)})")
                self._trace.reject(is_invalid, statement)
        return last

    def _branch(
        self, condition: Condition, then: Callable[[], Value], otherwise: Callable[[], Value]
    ) -> Value:
        """Evaluate both branches. The path goes on with what those need that do not leave."""
        entry, results, ends = self._trace.path, [], []
        if condition.text:
            self._trace.words.setdefault(condition.value.digest, condition.text)
        for taken, code in ((condition, then), (condition.opposite, otherwise)):
            self._trace.path, self._has_left = (*entry, taken), False
            results.append(code())
            if not self._has_left:
                ends.append(self._trace.path[len(entry) :])
        self._has_left = not ends
        if len(ends) == 1:
            entry += ends[0]
        elif any(len(end) > 1 for end in ends):
            entry += (Condition(v.junction("||", map(all_hold, ends)), is_own=condition.is_own),)
        self._trace.path = entry
        return v.choice(condition.value, *results)

    def _form_value(self, form: Value) -> Value:
        return v.field(form, "value")

    def _propagate(self, result: Value) -> Value:
        is_error = Condition(v.outcome("is error", result))
        payload = v.like(v.apply("?", result), (result.fields or {}).get("value", result))
        return self._branch(is_error, lambda: self._return(result), lambda: payload)

    def _return(self, value: Value) -> Value:
        self._frame.returns.append((self._trace.path[self._frame.depth :], value))
        self._has_left = True
        return NEVER

    def _match(self, node: n.Match, subject: Value, arms: Sequence[n.Arm]) -> Value:
        if not arms:
            return NEVER if self._types.must_match(node) else UNIT
        arm = arms[0]
        test = v.junction("||", [self._matches(pattern, subject) for pattern in arm.patterns])
        if node.sugar and isinstance(name := arm.patterns[0], n.Binding):
            self._frame.words[name.name] = self.text(node.subject)
        if arm.guard:
            test = v.junction("&&", (test, self.value(arm.guard)))
        if test.digest == v.TRUE.digest:
            return self.value(arm.body)
        patterns = "()" if node.sugar else " || ".join(map(self.text, arm.patterns))
        text = f"{self.text(node.subject)} == {patterns}"
        if arm.guard:
            text += f" && {self.text(arm.guard)}"
        return self._branch(
            Condition(test, text, is_own=len(self._stack) == 1 and not node.sugar),
            lambda: self.value(arm.body),
            lambda: self._match(node, subject, arms[1:]),
        )

    def _matches(self, pattern: n.Node, subject: Value) -> Value:
        """Return whether a pattern matches, and bind its variables."""
        tests: list[Value] = []
        match pattern:
            case n.Wildcard() | n.Binding():
                self._bind(pattern, subject)
            case n.LiteralPattern(literal):
                value = (
                    v.string(literal.value) if isinstance(literal, n.Str) else self.value(literal)
                )
                tests.append(v.equality(subject, value))
            case n.RangePattern(low, high):
                tests.append(v.outcome(f"is in {low}..{high}", subject))
            case n.PrefixPattern(prefix):
                self._bind(pattern, v.apply(f"after {prefix!r}", subject))
                tests.append(v.outcome(f"starts with {prefix!r}", subject))
            case n.MapPattern(fields) | n.VariantPattern(fields=fields):
                tests.append(v.outcome(f"is {getattr(pattern, 'name', 'a Map')}", subject))
                tests += (self._matches(inner, v.field(subject, name)) for name, inner in fields)
        if isinstance(pattern, n.ListPattern | n.VariantPattern):
            rest = pattern.rest if isinstance(pattern.rest, n.Node) else None
            tests.append(v.outcome(f"has {len(pattern.items)} items {bool(rest)}", subject))
            for at, inner in enumerate(pattern.items):
                tests.append(self._matches(inner, v.item_of(subject, v.apply(f"number {at}"))))
            if rest:
                self._bind(rest, v.like(v.apply(f"from {len(pattern.items)}", subject), subject))
        return v.junction("&&", tests)

    def _try(self, attempt: n.Node) -> Value:
        """Return the outcome of a `try`, which depends on all that may fail in it."""
        trace, first = self._trace, len(self._trace.requirements)
        with trace.inside(trace.drawn("try"), "try"):
            value = self.value(attempt)
        failure = v.outcome("failure", value, *trace.requirements[first:])
        return v.record({"value": v.choice(failure, UNIT, value), "error": failure})

    def _require(self, node: n.Require | n.Ensure) -> Value:
        trace = self._trace
        test = node.constraint if isinstance(node, n.Require) else node.condition
        for part in conjuncts(test):
            fails = Condition(self.value(part), self.text(part)).opposite
            is_certain = fails.value.digest == v.TRUE.digest
            trace.reject(None if is_certain else fails, node)
            if isinstance(node, n.Require) and node.refusal:
                self._refusal(node.refusal, fails)
            if is_certain:
                return NEVER
        return UNIT

    def _refusal(self, node: n.Refusal, fails: Condition) -> None:
        """Note an error message that reveals rows."""
        trace, path = self._trace, self._trace.path
        trace.path = (*path, Condition(fails.value))
        if (message := self.value(node.value)).shows:
            trace.errors.append(message)
        if message.is_unchecked:
            text = f"else {node.status} {self.text(node.value)}"
            trace.add(Step(Kind.OUTPUT, text, node, trace.irrevocable(message)))
        trace.path = path

    # --- Variables and loops ----------------------------------------------------------------------

    def _bind(self, node: n.Node, value: Value) -> None:
        if var := self._frame.scopes.var(node):
            self._frame.variables[var] = value, len(self._trace.path)
            self._frame.words.pop(var.name, None)

    def _assign(self, node: n.Assign) -> None:
        if (var := self._frame.scopes.var(node)) is None:
            return
        old, depth = self._frame.variables.get(var, (UNIT, self._frame.depth))
        new = self.value(node.value)
        if node.op != "=":
            new = v.apply(node.op[0], old, new)
        new = v.choice(all_hold(self._trace.path[depth:]), self._converted(node, new), old)
        self._frame.variables[var] = new, depth

    def _items(self, iterable: n.Expr) -> Value:
        """Evaluate what a loop iterates over."""
        return self.value(iterable)

    def _loop(self, node: n.For | n.While, items: Value, text: str) -> None:
        """Evaluate any iteration of a loop, in which each variable may have any of its values.

        A trial with placeholders finds how an iteration changes the variables and when the loop
        ends. That identifies the loop, and so the values in it and after it.
        """
        frame, loop = self._frame, v.outcome("loop", items)
        assigned = (frame.scopes.var(x) for x in walk(node.body) if isinstance(x, n.Assign))
        carried = [var for var in dict.fromkeys(assigned) if var and var in frame.variables]
        returns = len(frame.returns)
        if carried or any(isinstance(x, n.Break | n.Return | n.Propagate) for x in walk(node.body)):
            self._carry(carried, v.outcome("start", loop, *map(self._variable, carried)))
            with self._trace.trial():
                exits = self._iterate(node, items, loop, text)
            exits += (all_hold(path) for path, _ in frame.returns[returns:])
            del frame.returns[returns:]
            loop = v.outcome("loop", loop, *exits, *map(self._variable, carried))
            self._carry(carried, loop)
        self._iterate(node, items, loop, text)
        self._carry(carried, v.outcome("end", loop))
        if frame.returns[returns:]:
            self._trace.path += (Condition(v.outcome("has ended", loop)),)

    def _iterate(self, node: n.For | n.While, items: Value, loop: Value, text: str) -> list[Value]:
        """Evaluate one iteration, and return the conditions under which it is the last."""
        frame, outer_breaks = self._frame, self._frame.breaks
        frame.breaks = exits = []
        with self._trace.inside(loop, text):
            if isinstance(node, n.For):
                self._bind(node, v.item_of(items, self._trace.scope))
            else:
                exits.append(self.value(node.condition))
                self._trace.path += (Condition(exits[-1]),)
            self.value(node.body)
        frame.breaks, self._has_left = outer_breaks, False
        return exits

    def _carry(self, carried: list[Var], loop: Value) -> None:
        for at, var in enumerate(carried):
            value, depth = self._frame.variables[var]
            self._frame.variables[var] = v.like(v.apply(f"variable {at}", loop), value), depth


def _wait_at(program: Program, span: Span) -> n.Step | None:
    return _waits(program).get(span) if program.is_in_workflow(span) else None


@per_program
def _waits(program: Program) -> dict[Span, n.Step]:
    """Return the `until` steps of all workflows, by the span of their condition."""
    nodes = (*walk(flow.node) for flow in program.workflows)
    return {x.value.span: x for x in nodes if isinstance(x, n.Step) and x.kind == UNTIL}


def _may_validate(statement: n.Stmt, value: Value) -> bool:
    """Return whether a statement calls a builtin only to see whether it fails."""
    return isinstance(statement, n.ExprStmt) and has_trait(value.operator, "validates")
