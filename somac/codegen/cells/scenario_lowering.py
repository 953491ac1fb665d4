"""Lowers the body of a `test "name" { … }` block, or of a helper that runs as part of one.

    add(1)              →    _test.call(self.app.Notes, "add", [1])
    Given.company()     →    self.app.Given.company(_test)

The body runs outside any transaction and never waits. Whatever needs the running program goes
through its `Scenario` (`somart/cell_tests/scenario.py`), which runs it as a transaction of its own.
"""

from collections.abc import Sequence
from functools import cached_property

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import IN_TESTS, SETTING, std_name
from ...frontend.catalogue.operators import COMPARISONS
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ..analysis import kinds as k
from ..lowering import RoutineLowering
from ..naming.routines import Routine
from ..python.literals import string
from ..python.py_expr import Dest, PyExpr, argument_list


class ScenarioLowering(RoutineLowering):
    """Lowers one test block or `ScenarioHelper`."""

    @cached_property
    def scenario(self) -> str:
        """The name of the method's first parameter."""
        return self.temp("test")

    def awaited(self, text: str, waits: bool, kind: str = k.ANY) -> PyExpr:
        return PyExpr(text, kind)

    def cell_path(self, cell: n.Cell) -> str:
        return f"{self.scenario}.remote({super().cell_path(cell)})"

    def cell_object(self, machine: str | None = None) -> str:
        owner = self.routines.resolution.machine_cell(self.routine.cell, machine)
        return self.cell_path(owner or self.routine.cell)

    def handler_call(self, target: HandlerCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
        if target.body.is_test or not target.body.takes(len(args)):
            return super().handler_call(target, name, args)
        cell, listed = super().cell_path(target.body.cell), argument_list(self.operands(args))
        return PyExpr(f"{self.scenario}.call({cell}, {string(target.body.name)}, [{listed}])")

    def method_call(self, callee: Routine, method: str, listed: str) -> PyExpr:
        if not callee.source.is_test:
            return super().method_call(callee, method, listed)
        arguments = f"{self.scenario}, {listed}" if listed else self.scenario
        return PyExpr(f"{super().cell_path(callee.cell)}.{method}({arguments})")

    def builtin_call(
        self, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool = False
    ) -> PyExpr:
        if name in IN_TESTS:
            function = f"{self.scenario}.{name.replace(' ', '_')}"
        elif (
            not target.builtin.effects
            or name in ("read_csv", SETTING.name)
            or target.builtin.convention == "context"
        ):
            return super().builtin_call(target, name, args, piped)
        else:
            function = f"{self.scenario}.remote({self.use('std')}.{std_name(target.builtin)})"
        return PyExpr(f"{function}({argument_list(self.operands(args))})")

    def ensure(self, node: n.Ensure, dest: Dest) -> bool:
        value = node.condition
        if isinstance(value, n.Binary) and value.op in COMPARISONS:
            left, right = self.operands((value.left, value.right))
            self.out.add(f"{self.scenario}.compare({left.text}, {string(value.op)}, {right.text})")
        else:
            self.out.add(f"{self.scenario}.check({self.expr(value).text})")
        return False
