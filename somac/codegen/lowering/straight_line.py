"""Lowers a routine to straight-line code, which reads from a snapshot and never waits.

await self.users.get(id_)           →       soma_rows[self.users].get(id_)
await self.by_id(id_)               →       self.soma_straight_by_id(soma_rows, id_)
await self.get_status_async(id_)    →       soma_rows.status(self, id_)

Everything else is lowered as it is for a slot that never waits. Parameters and results have no
precise annotations, which saves the casts that those would need.
"""

from collections.abc import Iterable
from dataclasses import replace
from itertools import repeat

from somart.core.model.program_spec import STRAIGHT_METHOD

from ...frontend import nodes as n
from ...plan.pipelines import Instance, Run
from ...resolve.access.policies import bypasses
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import BuiltinCall, FoundSlot
from ..analysis import kinds as k
from ..analysis.effect_analysis import EffectAnalysis, RoutineEffect
from ..naming.routines import Routine
from ..python.code_writer import CodeWriter
from ..python.py_expr import PyExpr
from .context import ModuleContext
from .query_methods import SNAPSHOT
from .rehearsals import RehearsedLoop
from .routine import RoutineLowering


class _WithoutWaits(EffectAnalysis):
    """The effects of the code in a finished analysis, as if all data were at hand."""

    def __init__(self, effects: EffectAnalysis) -> None:
        self._effects, self.routines = effects, effects.routines
        self.lambdas = effects.lambdas._replace(waits=False)

    def of(self, routine: Routine, node: n.Node) -> RoutineEffect:
        return self._effects.of(routine, node)._replace(waits=False)

    def single(self, routine: Routine, node: n.Node) -> RoutineEffect:
        return self._effects.single(routine, node)._replace(waits=False)

    def context(self, routine: Routine, name: str, args: tuple[n.Expr, ...]) -> RoutineEffect:
        return self._effects.context(routine, name, args)._replace(waits=False)

    def query_waits(self, run: Run) -> bool:
        return False

    def single_builtin(
        self, routine: Routine, target: BuiltinCall, name: str, args: tuple[n.Expr, ...]
    ) -> bool:
        return False


class StraightLineLowering(RoutineLowering):
    """Lowers one of `StraightLineCode.instances_of` a routine."""

    is_straight = True

    def __init__(
        self, module: ModuleContext, routine: Routine, out: CodeWriter, copy: Instance | None = None
    ) -> None:
        super().__init__(replace(module, effects=_WithoutWaits(module.effects)), routine, out, copy)
        self.general_module = module
        self.in_async = self.has_typed_result = False

    def inlining(self, body: Body) -> StraightLineLowering:
        inner = StraightLineLowering(self.general_module, self.routines.of(body.root), self.out)
        return inner.hosted_by(self.host)

    def read_ahead(self, loop: n.For, items: str, rehearsal: RehearsedLoop | None) -> str:
        return items

    def method_call(self, callee: Routine, method: str, listed: str) -> PyExpr:
        if not callee.is_async:
            return super().method_call(callee, method, listed)
        function = f"{self.cell_path(callee.cell)}.{STRAIGHT_METHOD}{method}"
        args = ", ".join(filter(None, (SNAPSHOT, listed)))
        if bypasses(callee.source):
            return PyExpr(f"{SNAPSHOT}.as_system({function}, {args})")
        return PyExpr(f"{function}({args})")

    def parameter_types(self, callee: Routine) -> Iterable[str]:
        return repeat("Value") if callee.is_async else super().parameter_types(callee)

    def slot_call(self, slot: FoundSlot, method: str, listed: str, kind: str) -> PyExpr:
        path = self.slot_path(*slot)
        if self.routines.shares(*slot):
            path = f"{SNAPSHOT}[{path}]" if method in ("get", "has") else f"{path}.local"
        return PyExpr(f"{path}.{method}({listed})", kind)

    def status_call(self, cell: str, listed: str, waits: bool) -> PyExpr:
        return PyExpr(f"{SNAPSHOT}.status({cell}, {listed})", k.STRING)
