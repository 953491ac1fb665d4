"""Lowers the forms of a rule's condition with which a commit avoids work, or tolerates old data.

    q.taken == (holds.values |> filter(h => h.quota == q.id) |> sum_by("seats"))

With a probe, the comparison reports its operands. With the written rows, the sum has only those:

    _soma_probe.compares(0, q["taken"], sum_by(filter(_soma_probe.rows(1, (q, "id")), …), …))

See `somart/core/rules/probe.py`.
"""

from collections.abc import Mapping, Sequence

from ...frontend import nodes as n
from ...plan.pipelines import Instance
from ...resolve.data_flow.rule_aggregates import Balances, Input, Position, RequiredTest, Sum
from ...resolve.data_flow.rule_reads import RuleReads
from ..analysis import kinds as k
from ..naming.routines import Routine
from ..naming.variable_names import RULE_PARAMETERS
from ..python.code_writer import CodeWriter
from ..python.literals import literal, string
from ..python.py_expr import PyExpr
from . import variables
from .calls import handler_arguments
from .context import ModuleContext
from .routine import RoutineLowering

PROBE = RULE_PARAMETERS[-1]
Aggregates = Mapping[int, Sequence[Input]]
"""The inputs of some aggregates, by the ids of their nodes."""


class ConditionLowering(RoutineLowering):
    """Lowers a rule, an invariant, or a helper that adds up rows or compares for a rule."""

    def __init__(
        self, module: ModuleContext, routine: Routine, writer: CodeWriter, instance: Instance
    ) -> None:
        super().__init__(module, routine, writer, instance)
        self.aggregates: Aggregates = {}
        self.cell = routine.cell  # whose class gets the method
        self._probed: dict[int, tuple[int, RequiredTest]] = {}
        self._probed_calls: Mapping[int, tuple[Routine, str]] = {}
        self._sums: dict[int, tuple[int, Sum]] = {}
        self._helpers: Mapping[int, str] = {}

    def probe(
        self, tests: Mapping[int, RequiredTest], calls: Mapping[int, tuple[Routine, str]]
    ) -> None:
        """Have some comparisons report their operands to the probe, under their numbers.

        `calls` has the helpers that report further ones, and their methods, by the id of the call.
        """
        self._probed = {id(test.node): (number, test) for number, test in tests.items()}
        self._probed_calls = calls

    def use_written_rows(self, part: RuleReads, sums: Balances, helpers: Mapping[int, str]) -> None:
        """Have the sums take their rows from the probe. `helpers` has the methods that do so."""
        self._sums = {id(x.read.node): (part.reads.index(x.read), x) for x in sums.sums}
        self._helpers = helpers

    def expr(self, node: n.Node) -> PyExpr:
        if id(node) in self._sums:
            return self._written_rows(*self._sums[id(node)])
        is_shared = id(node) in self.aggregates and id(node) not in self._probed_calls
        value = self._computed_once(node) if is_shared else super().expr(node)
        if id(node) not in self._probed or isinstance(node, n.Binary):
            return value
        truth = self.spill(value, node).text
        # The result of a call does not tell whether its operands have changed.
        operand = truth if isinstance(node, n.Field) else "NotImplemented"
        return self._reported(node, "==", operand, "True", f"{truth} is True")

    def compare(self, op: str, left: PyExpr, right: PyExpr, node: n.Binary) -> PyExpr:
        if id(node) not in self._probed:
            return super().compare(op, left, right, node)
        left, right = self.spill(left, node.left), self.spill(right, node.right)
        if not self._sums:
            outcome = super().compare(op, left, right, node).text
            return self._reported(node, node.op, left.text, right.text, outcome)
        number, test = self._probed[id(node)]  # a part of a sum decides nothing by itself
        probed = f"{PROBE}.compares({number}, {left.text}, {right.text})"
        return PyExpr(f"bool({probed})" if test.op == node.op else f"(not {probed})", k.BOOL)

    def _reported(self, node: n.Node, op: str, left: str, right: str, outcome: str) -> PyExpr:
        """Return a test whose `outcome` passes through the probe, in the sense that is required."""
        number, test = self._probed[id(node)]
        method = "requires_instead" if test.is_guarded else "requires"
        if test.position is Position.ALTERNATIVE:
            method = "may_fail"
        call = f"{PROBE}.{method}({number}, {left}, {string(test.op)}, {right}"
        if test.op == op:
            return PyExpr(f"bool({call}, {outcome}))", k.BOOL)
        return PyExpr(f"(not {call}, not ({outcome})))", k.BOOL)

    def call_of(self, node: n.Call) -> PyExpr:
        if id(node) not in self._probed_calls:
            return super().call_of(node)
        helper, method = self._probed_calls[id(node)]
        listed = handler_arguments(self, helper, self.operands(node.args))
        args = ", ".join(filter(None, (PROBE, listed)))
        return self.awaited(f"self.{method}({args})", helper.is_async)

    def cell_path(self, cell: n.Cell) -> str:
        if cell is self.routine.cell and cell is not self.cell:
            return f"self.app.{self.routines.names.of(cell).class_name}"
        return super().cell_path(cell)

    def method_call(self, callee: Routine, method: str, listed: str) -> PyExpr:
        if name := self._helpers.get(id(callee.source.root)):
            method, listed = name, ", ".join(filter(None, (PROBE, listed)))
        return super().method_call(callee, method, listed)

    def _written_rows(self, position: int, total: Sum) -> PyExpr:
        selector = self._input(total.selector) if total.selector else "(None, None)"
        others = (given for given in total.inputs if given != total.selector)
        args = [str(position), selector, *map(self._input, others)]
        rows = f"{PROBE}.rows({', '.join(args)})"
        return PyExpr(f"len({rows})", k.NAT) if total.read.operation == "len" else PyExpr(rows)

    def _computed_once(self, node: n.Node) -> PyExpr:
        number = [*self.aggregates].index(id(node))
        args = [str(number), *map(self._input, self.aggregates[id(node)])]
        known = self.temp("known")
        self.out.add(f"{known} = {self.use('enforced_rules')}.aggregate({', '.join(args)})")
        with self.out.suite(f"if not {known}:"):
            value = super().expr(node)
            self.out.add(f"{known}.append({value.text})")
        return PyExpr(f"{known}[0]", value.kind, pure=True)

    def _input(self, given: Input) -> str:
        return f"({variables.read(self, given.variable).text}, {literal(given.step)})"
