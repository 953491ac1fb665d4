"""Evaluates one body to terms. Each node is evaluated once, and no call is entered."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..resolve.code.bodies import Body
from ..resolve.code.scopes import Var
from ..typecheck import ProgramTypes
from ..typecheck.model import MAPS, Type
from ..typecheck.rules.suspensions import Suspension
from . import terms as t
from . import values as v
from .builtin_terms import narrowed
from .evaluator import Evaluator, Frame, Operations
from .terms import ABSENT, OWN, Term
from .trace import Condition, Trace
from .values import Value

_NUMBERS = frozenset({"Int", "Nat", "Float", "Decimal"})
_SCALARS = _NUMBERS | {"Bool"}
_FORMATS = ("Date", "DateTime", "UUID")
_ERROR_FIELDS = ("error", "detail", "message", "reason")


@dataclass(eq=False, slots=True)
class _TermValue(Value):
    term: Final[Term] = OWN


def value_of(term: Term) -> Value:
    """Return the value that stands for a term. It has no digest, as nothing stores or sorts it."""
    return _TermValue("term", (), "", "", frozenset(), frozenset(), term=term)


class TermEvaluator(Evaluator):
    """The terms of one body.

    `indirect_calls` has the callee and the argument of each call of a computed lambda, and
    `all_indirect_calls` returns those of the whole program. `variables` has all values of each.
    """

    def __init__(
        self,
        types: ProgramTypes,
        operations: Callable[[TermEvaluator], Operations],
        function_of: Callable[[Body], t.Function],
        all_indirect_calls: Callable[[], list[tuple[Term, Term]]],
    ) -> None:
        program = types.declarations.program
        super().__init__(program, Trace(), lambda _: operations(self), types=types)
        self._function_of = function_of
        self._all_indirect_calls = all_indirect_calls
        self._of_nodes: dict[int, list[Term]] = {}
        self._of_values: dict[Value, Term] = {}
        self._arguments: dict[Term, list[Term]] = {}
        self._loaded: dict[Term, tuple[object, Term]] = {}
        self._evaluated: list[Term] = []
        self.indirect_calls: list[tuple[Term, Term]] = []
        self.variables: defaultdict[Var, t.Choice] = defaultdict(lambda: t.Choice([]))

    def evaluate(self, body: Body, parameters: Sequence[t.Parameter]) -> t.Function:
        frame = self._new_frame(body, [value_of(parameter) for parameter in parameters], ())
        for var, (value, _) in frame.variables.items():
            self.variables[var].options.append(self.term_of(value))
        return t.Function(parameters, self.term_of(self._enter(frame, body.root)))

    def term_at(self, node: n.Node) -> Term:
        """Return the term that a node has had. One that cannot be reached has no options."""
        terms = self._of_nodes.get(id(node), [])
        return terms[0] if len(terms) == 1 else t.Choice(terms)

    def term(self, node: n.Node) -> Term:
        """Evaluate a node."""
        return self.term_of(self.value(node))

    def applied(self, callee: Term, argument: Term) -> Term:
        """Return the result of a lambda, and note its argument."""
        if isinstance(function := t.unmarked(callee), t.Function):
            self._arguments[function].append(argument)
            return t.Invocation(lambda: function, [argument])
        self.indirect_calls.append((callee, argument))
        return t.Part(callee, t.Applied(argument))

    # --- What differs from the evaluation of a whole route ----------------------------------------

    def text(self, node: n.Node) -> str:
        return ""

    def value(self, node: n.Node) -> Value:
        value = self._unconverted(node)
        if value is v.NEVER or isinstance(node, n.Bool):  # these decide which code is reached
            return value
        term = self.term_of(value)
        if isinstance(node, n.Binary) and node.op in ("&&", "||"):
            term = t.Derived(node.op, [self.term_at(node.left), self.term_at(node.right)])
        if isinstance(node, (n.Name, n.Call, n.Field, n.Method, n.Binary)):
            given = self._types.of(node)
            if self._is_scalar(given):
                term = t.Scalar(term, _may_be_numeric(given))
            term = self._marked(term, node)
            self._evaluated.append(term)
        elif isinstance(node, n.Int):
            term = self._marked(t.Scalar(term, is_numeric=True), node)
        elif isinstance(node, n.Expr):
            term = self._marked(term, node)
        self._of_nodes.setdefault(id(node), []).append(term)
        conversion = self._types.conversion(node)
        if conversion and conversion.omit and conversion.wanted.ref:
            term = narrowed(self._program, term, conversion.wanted.ref)
        return value_of(term)

    def _marked(self, term: Term, node: n.Node) -> Term:
        builtin = self._resolution.builtin(self.body, node) if isinstance(node, n.Call) else None
        return t.Marked(term, self.body, node, builtin=builtin.name if builtin else "")

    def call(self, body: Body, args: Sequence[Value], written: Sequence[n.Node] = ()) -> Value:
        terms = [self.term_of(arg) for arg in args]
        return value_of(t.Invocation(partial(self._function_of, body), terms))

    def _converted(self, node: n.Node, value: Value) -> Value:
        """Mark the result of `+=`, which no expression has."""
        if isinstance(node, n.Assign) and node.op != "=":
            return value_of(self._marked(self.term_of(value), node))
        return value

    def _string(self, node: n.Str) -> Value:
        parts = self._frame.scopes.parts(node)
        if all(isinstance(part, str) for part in parts):
            return value_of(t.Literal("".join(map(str, parts)) or node.value))
        terms = [t.Literal(x) if isinstance(x, str) else self.term(x.expr or x) for x in parts]
        return value_of(t.Joined(terms))

    def _lambda(self, node: n.Lambda) -> Value:
        function = t.Function([], OWN)
        parameter = t.Parameter(t.Shared(partial(self._arguments_of, function)))
        function.parameters = [parameter]
        self.variables[self._frame.scopes.variables[id(node)]].options.append(parameter)
        function.result = self.term_of(self.function(node)(value_of(parameter)))
        self._arguments[function] = []
        return value_of(function)

    def _arguments_of(self, function: t.Function) -> Term:
        """Return the same term for as long as the program has the same indirect calls."""
        of_program = self._all_indirect_calls()
        if function not in self._loaded or self._loaded[function][0] is not of_program:
            calls = dict.fromkeys((*self.indirect_calls, *of_program))
            indirect = (t.IndirectArgument(given, callee, function) for callee, given in calls)
            self._loaded[function] = of_program, t.Choice([*self._arguments[function], *indirect])
        return self._loaded[function][1]

    def _assign(self, node: n.Assign) -> None:
        """Translate each new value at once, as a long chain of them would overflow the stack."""
        super()._assign(node)
        if var := self._frame.scopes.var(node):
            value, depth = self._frame.variables[var]
            self._frame.variables[var] = value_of(self.term_of(value)), depth
            self.variables[var].options.append(self.term_of(value))

    def _bind(self, node: n.Node, value: Value) -> None:
        super()._bind(node, value)
        if var := self._frame.scopes.var(node):
            self.variables[var].options.append(self.term_of(value))

    def _statement(self, node: n.Node) -> Value:
        """Add the values of a loop and of a workflow's step, and let an `undo` run later."""
        frame, variables = self._frame, self._frame.variables
        if isinstance(node, n.Undo):
            frame.variables = {var: (value_of(self.variables[var]), 0) for var in variables}
        value = super()._statement(node)
        frame.variables = variables
        if isinstance(node, n.For | n.While):
            return value_of(t.Choice([ABSENT, self.term_at(node.body)]))
        if isinstance(node, Suspension):
            result = self.term_at(node.call) if node.call else ABSENT
            return value_of(t.list_of(result) if node.is_fan_out else result)
        return value

    def _match(self, node: n.Match, subject: Value, arms: Sequence[n.Arm]) -> Value:
        """Evaluate the arms in a loop, as hundreds of nested branches would overflow the stack."""
        entry, results, have_left = self._trace.path, [], []
        for arm in arms:
            test = v.junction("||", [self._matches(pattern, subject) for pattern in arm.patterns])
            self._trace.path, self._has_left = (*entry, Condition(v.UNIT)), False
            if arm.guard:
                self.value(arm.guard)
            results.append(self.term(arm.body))
            have_left.append(self._has_left)
            if test.digest == v.TRUE.digest and not arm.guard:
                break
        else:
            if not self._types.must_match(node):
                results.append(ABSENT)
                have_left.append(False)
        self._trace.path, self._has_left = entry, all(have_left)
        return v.NEVER if self._has_left else value_of(t.Choice(results))

    def _items(self, iterable: n.Expr) -> Value:
        """A loop over a Map visits its entries. A value of an unknown type may be a List too."""
        whole, kind = self.term(iterable), self._types.of(iterable).present.kind
        if kind in ("List", "String"):
            return value_of(whole)
        key, item = t.Part(whole, t.Step.KEY), t.item_of(whole)
        entries = t.list_of(t.Entries({0: key, 1: item, "key": key, "value": item}))
        return value_of(entries if kind in MAPS else t.Choice([whole, entries]))

    def _loop(self, node: n.For | n.While, items: Value, text: str) -> None:
        """Evaluate one iteration, in which a variable may have any value that it has after one."""
        frame = self._frame
        assigned = (frame.scopes.var(x) for x in walk(node.body) if isinstance(x, n.Assign))
        carried = {var: t.Choice([]) for var in assigned if var}
        for var, choice in carried.items():
            before, depth = frame.variables.get(var, (v.NEVER, frame.depth))
            choice.options.append(self.term_of(before))
            frame.variables[var] = value_of(choice), depth
        self._iterate(node, items, v.UNIT, text)
        for var, choice in carried.items():
            choice.options.append(self.term_of(self._variable(var)))

    def _try(self, attempt: n.Node) -> Value:
        """Return the outcome of a `try`, whose error may quote any value in it."""
        first = len(self._evaluated)
        with self._trace.inside(v.UNIT):
            value = self.term(attempt)
        self._has_left = False
        error = t.Derived(t.QUOTING, [*self._evaluated[first:], t.ERROR])
        return value_of(t.Entries({"value": value, **dict.fromkeys(_ERROR_FIELDS, error)}))

    def _form_value(self, form: Value) -> Value:
        return value_of(t.Part(self.term_of(form), "value"))

    def _propagate(self, result: Value) -> Value:
        outcome = self.term_of(result)
        failure = t.Entries({name: t.Part(outcome, name) for name in _ERROR_FIELDS})
        self._frame.returns.append((self._trace.path[self._frame.depth :], value_of(failure)))
        payload = t.Part(outcome, "value")
        is_try = isinstance(made := t.unmarked(outcome), t.Entries) and "error" in made.known
        return value_of(payload if is_try else t.Choice([payload, outcome]))

    def _enter(self, frame: Frame, root: n.Node) -> Value:
        outer, path = getattr(self, "_frame", frame), self._trace.path
        self._frame = frame
        results = [self.value(root), *(value for _, value in frame.returns)]
        self._frame, self._trace.path, self._has_left = outer, path, False
        return value_of(t.Choice([self.term_of(result) for result in results]))

    # --- The values that the evaluator makes itself -----------------------------------------------

    def term_of(self, value: Value) -> Term:
        if isinstance(value, _TermValue):
            return value.term
        if value not in self._of_values:
            self._of_values[value] = self._translated(value)
        return self._of_values[value]

    def _translated(self, value: Value) -> Term:
        """Translate a value by its operator. Those are fixed, since access files depend on them."""
        operator, operands = value.operator, value.operands
        if operator == "if":
            return t.Choice([self.term_of(branch) for branch in operands[1:]])
        if operator == "item":
            number = operands[1].operator.removeprefix("number ")
            return t.Part(
                self.term_of(operands[0]), int(number) if number.isdigit() else t.Step.ANY
            )
        if value.fields is not None:  # a record, or a variant that has fields
            whole = value if operator == "record" else operands[0]
            return t.Entries({name: self.term_of(x) for name, x in (whole.fields or {}).items()})
        terms = [self.term_of(operand) for operand in operands]
        match operator:
            case "()":
                return ABSENT
            case "never":
                return t.Choice([])
            case "+":
                return t.Joined(terms)
            case "list" | "arguments":
                return t.Entries(dict(enumerate(terms)))
            case _ if operator.startswith("."):
                return t.Part(terms[0], operator[1:])
            case _ if operator.startswith("from "):  # the rest of a List pattern
                return t.list_of(t.item_of(terms[0]))
        return t.Derived(operator, terms)

    def _is_scalar(self, given: Type) -> bool:
        present = [option for option in given.options if option.kind != "Unit"]
        return bool(present) and all(map(self._has_no_text, present))

    def _has_no_text(self, given: Type) -> bool:
        if given.kind == "Variant":
            variants = self._program.sums.get(given.name, {}).values()
            return bool(variants) and all(variant.shape == "unit" for variant in variants)
        if given.kind == "List":
            return self._is_scalar(given.element)
        return given.kind in _SCALARS or (given.kind == "String" and given.name in _FORMATS)


def _may_be_numeric(given: Type) -> bool:
    """Return whether a type admits a number or a List of numbers."""
    return any(
        _may_be_numeric(option.element) if option.kind == "List" else option.kind in _NUMBERS
        for option in given.options
    )
