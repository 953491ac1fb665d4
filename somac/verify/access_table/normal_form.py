"""Gives the usual spellings of one expression the same digest.

30 * 2, 60, decimal("60.0")                 the number 60
a || b,  if a { true } else { b }           !(!a && !b)
a <= b                                      !(b < a)
row?.owner                                  row.owner
translate("Help", view)                     "Help"
if ok { work() } else { fail(403, "No") }   require ok else 403 "No";  work()
"""

from collections import Counter
from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import replace
from itertools import product
from math import prod

from ...flow import values as v
from ...flow.evaluator import Evaluator
from ...flow.trace import Condition, HelperCall, Path, all_hold
from ...flow.typed_values import as_number, default_value, number
from ...flow.values import UNIT, Value
from ...flow.wording import one_line
from ...frontend import nodes as n
from ...frontend.program import Program, per_program
from ...resolve.access.entry_names import route_name
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.jobs import job_calls
from ...resolve.code.page_parts import guards_nothing, only_draws
from ...resolve.code.string_tables import LazyEntries, table_entries

CLAUSES_MAX = 16
"""The most clauses into which one condition is multiplied out."""
Clause = tuple[Value, ...]
FALSE = v.negation(v.TRUE)
_NUMBERS = ("Int", "Float", "Decimal")
_PAGE_KEYWORDS = ("page", "table", "show", "history", "figure", "chart", "form", "button")


class NormalEvaluator(Evaluator):
    """Evaluates to the normal form. If it keeps the order of operands, it only folds constants."""

    @property
    def keeps_order(self) -> bool:
        return self._keeps_order

    def text(self, node: n.Node) -> str:
        if self.body.handler is None or not self.body.handler.page_role:
            return super().text(node)
        # Generated code has the keyword of its construct as its span.
        if isinstance(node, n.Name):
            return node.name
        return "" if node.span.text in _PAGE_KEYWORDS else super().text(node)

    def call(self, body: Body, args: Sequence[Value], written: Sequence[n.Node] = ()) -> Value:
        trace, outer = self._trace, self._trace.calls
        omitted = body.handler.params[len(args) :] if body.handler else ()
        args = [*args, *(default_value(self._program, param) for param in omitted)]
        if only_draws(self._program, body):
            return v.apply(f"ui {body.name}", *args)
        if self._stack and id(body.root) in _shared_helpers(self._program):
            text = f"{route_name(body)}({', '.join(map(self.text, written))})"
            trace.calls += (HelperCall(route_name(body), text, len(trace.path)),)
            written = ()  # Its lines are listed once, so they keep the names of its parameters.
        result = super().call(body, args, written)
        trace.calls = outer
        return result

    def _unconverted(self, node: n.Node) -> Value:
        match node:
            case n.MapLit() if table_entries(node):
                return self._table(node)
            case n.Str(parts=(n.Hole(expr=n.Call("translate", is_builtin=True) as text),)):
                return self.value(text)  # a title that a page has wrapped in order to translate it
        value = _in_any_language(_folded(super()._unconverted(node)))
        if self._keeps_order:
            return value
        match node, value.operator, value.operands:
            case n.Binary("||"), _, _:
                return _without_or(value)
            case n.Binary(_, left), "<=", (a, b) if self._types.of(left).kind != "Float":  # NaN
                return v.negation(v.outcome("<", b, a))
            case n.Binary(), "+" | "*", operands if self._types.of(node).kind in _NUMBERS:
                return v.apply(value.operator, *sorted(operands, key=lambda x: x.digest))
            case n.Match(_, (n.Arm(body=n.Unit()), n.Arm(body=n.Field())), True), "if", (
                _,
                _,
                part,
            ):
                return part
            case n.If() | n.Match() | n.Call(), "if", _ if self._types.of(node).kind == "Bool":
                return _as_test(value)
        return value

    def _table(self, node: n.MapLit) -> Value:
        """Return a long Map of fixed strings, which is evaluated only once for all routes."""
        tables = _evaluated_tables(self._program)
        if id(node) in tables:
            self._nodes += len(node.args)
        else:
            tables[id(node)] = super()._unconverted(node)
        fields = tables[id(node)].fields or {}
        # `v.choice` tells values apart by their identity, so each evaluation needs its own.
        return replace(tables[id(node)], fields=LazyEntries(fields, lambda x: copy(fields[x])))

    def _control(self, node: n.Node) -> Value:
        if guards_nothing(node):
            return UNIT
        match node:
            case n.If(test, n.Block((n.Fail(),)) as failure, rest) if rest:
                fails = Condition(self.value(test), self.text(test))
            case n.If(test, rest, n.Block((n.Fail(),)) as failure):
                fails = Condition(self.value(test), self.text(test)).opposite
            case _:
                return super()._control(node)
        self._branch(fails, lambda: self.value(failure), lambda: UNIT)
        return self.value(rest)

    def _branch(
        self, condition: Condition, then: Callable[[], Value], otherwise: Callable[[], Value]
    ) -> Value:
        test = _without_or(condition.value)
        self._trace.tests.append(test)
        self._trace.note_test(test)
        return super()._branch(condition._replace(value=test), then, otherwise)

    def _return(self, value: Value) -> Value:
        """Note a result without the conditions that only say that no earlier `return` was taken."""
        result, returns = super()._return(value), self._frame.returns
        if not self._keeps_order:
            earlier, kept = {all_hold(path).digest for path, _ in returns[:-1]}, Path()
            for condition in returns[-1][0]:
                if all_hold((*kept, condition.opposite)).digest not in earlier:
                    kept += (condition,)
            returns[-1] = kept, value
        return result

    def _matches(self, pattern: n.Node, subject: Value) -> Value:
        match pattern:
            case n.VariantPattern(name, shape="unit") if not self._keeps_order:
                return v.equality(subject, v.apply(f"name {name}"))
        return super()._matches(pattern, subject)

    # The fingerprints in users' files must not depend on the names of the classes of nodes.

    def _opaque(self, node: n.Node, name: str) -> Value:
        is_class = name == type(node).__name__
        return super()._opaque(node, one_line(node, {}).partition(" ")[0] if is_class else name)

    def _wait(self, step: n.Step, test: n.Node) -> Value:
        options = (f"{option.word} {self.value(option.value).digest}" for option in step.options)
        holds = v.outcome(f"until {sorted(options)}", self.value(test))
        self._trace.reject(Condition(holds, self.text(test)).opposite, test)
        return UNIT


@per_program
def _evaluated_tables(_program: Program) -> dict[int, Value]:
    return {}


@per_program
def _shared_helpers(program: Program) -> set[int]:
    """Return the ids of the roots of the handlers that several others or routes use."""
    graph = call_graph(program)
    uses = [(body, callee) for body in graph.bodies for callee in graph.callees(body)]
    uses += ((job.caller, job.callee) for job in job_calls(program) if job.callee)
    uses += ((body, body) for body in graph.bodies if body.handler and body.handler.routes)
    pairs = {
        (id(user.root), id(helper.root))
        for user, helper in uses
        if helper.handler and not (user.is_test or program.is_generated(helper.name))
    }
    return {helper for helper, count in Counter(x for _, x in pairs).items() if count > 1}


def _folded(value: Value) -> Value:
    """Return arithmetic on constants as its result, whatever the type of the numbers."""
    if value.operator.startswith("number "):
        return value if (amount := as_number(value)) is None else number(amount)
    if value.operator not in ("decimal", "+", "-", "*", "/"):
        return value
    amounts = [as_number(x, in_string=value.operator == "decimal") for x in value.operands]
    known = [amount for amount in amounts if amount is not None]
    match value.operator, known if len(known) == len(amounts) else []:
        case "decimal", [a]:
            return number(a)
        case "-", [a]:
            return number(-a)
        case "+", [a, b]:
            return number(a + b)
        case "-", [a, b]:
            return number(a - b)
        case "*", [a, b]:
            return number(a * b)
        case "/", [a, b] if b and a % b == 0:  # Any other quotient is rounded.
            return number(a / b)
    return value


def _in_any_language(value: Value) -> Value:
    """Return what a page shows without its language, which changes nobody's access."""
    match value.operator, value.operands:
        case "translate", (text, Value(operator="ui view")):
            return text if text.literal is None else v.string(text.literal)
        case "display", (shown, Value(operator="ui view")):
            return v.apply("display", shown)
        case "display_cell", (shown, view):
            return v.apply("display", shown, v.field(view, "zone"), v.field(view, "words"))
    return value


def _without_or(test: Value) -> Value:
    if test.operator != "||":
        return test
    return v.negation(v.junction("&&", map(v.negation, test.operands)))


def _as_test(value: Value) -> Value:
    """Return a choice between a Bool and `true` or `false` as the `&&` or `||` that it is."""
    if value.operator != "if":
        return value
    test, a, b = value.operands
    for taken, constant, other in ((test, a, b), (v.negation(test), b, a)):
        if constant.digest == v.TRUE.digest:
            return _without_or(v.junction("||", (taken, _as_test(other))))
        if constant.digest == FALSE.digest:
            return v.junction("&&", (v.negation(taken), _as_test(other)))
    return value


def clauses(failure: Value) -> list[Clause]:
    """Return the ways in which a condition can hold, each as the tests that must all hold.

    `require a && (b || c)` fails on `[(!a,), (!b, !c)]`, wherever its parts are written.
    """
    choices = []
    for part in v.parts_of("&&", failure):
        opposite = v.negation(_without_or(part))
        if opposite.operator == "&&" and opposite.operands:
            choices.append([*clauses(v.negation(x)) for x in opposite.operands])
        else:
            choices.append([(part,)])
    if prod(map(len, choices)) > CLAUSES_MAX:
        return [v.parts_of("&&", failure)]
    return [sum(ways, ()) or (v.TRUE,) for ways in product(*choices)]
