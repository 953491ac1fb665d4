"""Effect analysis: finds out whether each routine may wait, write, do I/O or have side effects.

A routine that waits becomes `async def`. A `try` that writes needs a savepoint. A routine that does
I/O may wait for more than memory, and one with side effects is never called speculatively. The
analysis is a fixpoint over the call graph. Each result covers a whole subtree, including lambdas.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ...analyses.file_uses import file_uses
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import BUILTINS, HIGHER_ORDER, Effect
from ...frontend.catalogue.slot_operations import WRITES
from ...frontend.program import Program
from ...plan.pipelines import Run, pipelines_of
from ...resolve.annotations.scale_settings import is_shared
from ...resolve.code.bodies import Body
from ...resolve.code.effects import call_effects
from ...resolve.code.jobs import is_unique
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall, LocalCall
from ...typecheck import infer
from ...typecheck.rules.orders import KEYED
from ..naming.routines import Routine, Routines


class RoutineEffect(NamedTuple):
    """The possible effects of evaluating an expression or statement."""

    waits: bool
    writes: bool
    outside: bool = False
    """Whether it may wait for a timer, the network or another program."""
    changes: bool = False
    """Whether it may change a slot, a state, an id counter or a file, or send a message. Any
    request to a server counts, because its effect is unknown. Printing does not.
    """


NOTHING = RoutineEffect(False, False)
_ACTING = {n.Call, n.Field, n.Method, n.Emit, n.PythonCall, n.Later, n.Cancel, n.Name}
_TAKE_LAMBDAS = {*HIGHER_ORDER, *KEYED}
_CHANGES = Effect.CHANGES | Effect.NETWORK


def union(effects: Iterable[RoutineEffect]) -> RoutineEffect:
    """Return the combined effect of all `effects`."""
    waits = writes = outside = changes = False
    for one in effects:
        if one is NOTHING:
            continue
        waits, writes, outside = waits or one.waits, writes or one.writes, outside or one.outside
        changes = changes or one.changes
    return RoutineEffect(waits, writes, outside, changes)


def effect_of(routine: Routine) -> RoutineEffect:
    """Return the effect of calling a routine, as inferred so far."""
    return RoutineEffect(routine.is_async, routine.writes, routine.outside, routine.changes)


class EffectAnalysis:
    """Computes `is_async`, `writes`, `outside` and `changes` of every routine."""

    def __init__(self, routines: Routines) -> None:
        self.routines = routines
        self.lambdas = NOTHING  # the combined effect of all lambdas that are used as values
        self._known: dict[int, RoutineEffect] = {}
        self._file_reads = file_uses(routines.program).waiting_reads
        callees_first = [
            routines.of(x.root) for group in routines.graph.components() for x in group
        ]
        changed = True
        while changed:
            self._known.clear()
            changed = self._round(callees_first)
        self._known.clear()

    def _round(self, routines: Iterable[Routine]) -> bool:
        changed = False
        for routine in routines:
            effect = self.of(routine, routine.body)
            if effect != effect_of(routine):
                routine.is_async, routine.writes, routine.outside, routine.changes = effect
                changed = True
            lambdas = union((self.lambdas, self._stored_lambdas(routine)))
            if lambdas != self.lambdas:
                self.lambdas = lambdas
                changed = True
        return changed

    def _stored_lambdas(self, routine: Routine) -> RoutineEffect:
        """Return the combined effect of the routine's lambdas that are used as values."""
        if n.Lambda not in map(type, routine.nodes):
            return NOTHING
        direct = self._direct(routine)
        return union(
            self.of(routine, node.body)
            for node in routine.nodes
            if isinstance(node, n.Lambda) and id(node) not in direct
        )

    def _direct(self, routine: Routine) -> set[int]:
        """Return the ids of the lambdas that no variable can hold.

        These are the arguments of higher-order builtins and the parts of an `each`.
        """
        found: set[int] = set()
        for node in routine.nodes:
            if isinstance(node, n.Call) and node.name in _TAKE_LAMBDAS:
                found.update(map(id, node.args))
            elif isinstance(node, n.Each):
                found.update((id(node.step), id(node.rest)))
        return found

    def of(self, routine: Routine, node: n.Node) -> RoutineEffect:
        """Return the effect of evaluating the subtree at `node`."""
        effect = self._known.get(id(node))
        if effect is None:
            nodes = self._nodes(routine, node)
            acting = [self.single(routine, inner) for inner in nodes if type(inner) in _ACTING]
            effect = self._known[id(node)] = union(acting)
            if not effect.waits and any(map(self.query_waits, self._runs(routine, nodes))):
                effect = self._known[id(node)] = effect._replace(waits=True)
        return effect

    def _nodes(self, routine: Routine, root: n.Node) -> tuple[n.Node, ...]:
        if root is routine.body:
            return self.routines.resolution.nodes(routine.source)
        return tuple(walk(root, routine.scopes.runs))

    def _runs(self, routine: Routine, nodes: Sequence[n.Node]) -> Iterator[Run]:
        """Yield the queries that are run at some nodes, in a routine or in any copy of it."""
        original = pipelines_of(self.routines.program).of(routine.source)
        for instance in (original, *self.routines.copies_of(routine)):
            if instance.runs:
                yield from filter(None, map(instance.runs.get, map(id, nodes)))

    def query_waits(self, run: Run) -> bool:
        """Return whether running a query may wait, for its slot or for one of its lambdas."""
        code = pipelines_of(self.routines.program).code
        if any(one.source and self.routines.shares(*one.source.slot) for one in run.pipelines):
            return True
        return any(
            self.of(self.routines.of(at.body.root), code.function(at.body, arg) or arg).waits
            for pipeline in run.pipelines
            for at, stage in pipeline.stages
            for arg in stage.evaluates
        )

    def single(self, routine: Routine, node: n.Node) -> RoutineEffect:
        """Return the effect of the node's own operation, excluding its operands."""
        if type(node) not in _ACTING or routine.source.kind == "test":  # see `scenario_lowering`
            return NOTHING
        if id(node) in self._file_reads:
            return RoutineEffect(True, False)
        if isinstance(node, n.Call):
            return self._call(routine, node)
        if isinstance(node, (n.Field, n.Method)):
            return self._slot(routine, node)
        if isinstance(node, n.Emit):
            return self.emit(routine, node.name)
        if isinstance(node, n.PythonCall):
            return RoutineEffect(True, False, True, changes=not node.pure)
        if isinstance(node, n.Later):
            return RoutineEffect(self._uses_replicated_jobs(routine, node), True, changes=True)
        if isinstance(node, n.Name) and routine.bare and routine.scopes.var(node) is None:
            found = self.routines.resolution.bare_slot(routine.source, node.name)
            return RoutineEffect(found is not None and self.routines.shares(*found), False)
        return NOTHING

    def _uses_replicated_jobs(self, routine: Routine, node: n.Later) -> bool:
        """Return whether `node` touches a replicated job queue.

        `cancel` and `unique` search every cell's.
        """
        if isinstance(node, n.Cancel) or is_unique(node):
            return self.has_scale()
        return is_shared(self.routines.program, routine.cell)

    def has_scale(self) -> bool:
        """Return whether any cell of the program has `scale`, or is shared as if it had."""
        return any(
            is_shared(self.routines.program, cell) for cell in self.routines.program.all_cells
        )

    def _slot(self, routine: Routine, node: n.Field | n.Method) -> RoutineEffect:
        found = self.routines.slot(routine, node.target)
        if found is None:
            return NOTHING
        writes = node.name in WRITES
        return RoutineEffect(self.routines.shares(*found), writes, changes=writes)

    def _call(self, routine: Routine, node: n.Call) -> RoutineEffect:
        target = self.routines.call(routine, node)
        if isinstance(target, HandlerCall):
            return self._of_bodies((target.body,))
        if isinstance(target, LocalCall):
            return self.lambdas._replace(writes=True)
        if isinstance(target, BuiltinCall):
            return self._builtin(routine, target, node.name, node.args)
        return NOTHING

    def _of_bodies(self, bodies: Iterable[Body]) -> RoutineEffect:
        """Return the combined effect of running `bodies`, as inferred so far."""
        return union(effect_of(self.routines.of(body.root)) for body in bodies)

    def _builtin(
        self, routine: Routine, target: BuiltinCall, name: str, args: tuple[n.Expr, ...]
    ) -> RoutineEffect:
        convention, effects = target.builtin.convention, call_effects(target.builtin, args)
        if convention == "context":
            return self.context(routine, name, args)
        if convention == "run":
            return RoutineEffect(is_shared(self.routines.program, routine.cell), True, changes=True)
        if convention == "async":
            return RoutineEffect(True, True, True, changes=bool(effects & _CHANGES))
        if effects & _CHANGES:
            return RoutineEffect(False, bool(effects & Effect.TRANSACTIONAL), changes=True)
        stored = (arg for arg in args[1:] if name in KEYED and not isinstance(arg, n.Lambda))
        if any(infer(self.routines.program).of(arg).kind == "Lambda" for arg in stored):
            return self.lambdas
        written_here = any(isinstance(a, n.Lambda) for a in args[1:])
        if name in HIGHER_ORDER and len(args) > 1 and not written_here:
            called = effects is Effect.INDIRECT_CALL
            return self.lambdas._replace(writes=called, changes=called and self.lambdas.changes)
        return NOTHING

    def single_builtin(
        self, routine: Routine, target: BuiltinCall, name: str, args: tuple[n.Expr, ...]
    ) -> bool:
        """Return whether a higher-order builtin must await its lambda."""
        if routine.source.kind == "test":
            return False
        if any(isinstance(a, n.Lambda) and self.of(routine, a.body)[0] for a in args):
            return True
        return self._builtin(routine, target, name, args)[0]

    # --- cell operations --------------------------------------------------------------------------

    def context(self, routine: Routine, name: str, args: tuple[n.Expr, ...]) -> RoutineEffect:
        """Return the effect of a builtin that acts on the cell, such as `transition`."""
        reached = self._of_bodies(self.routines.graph.run_by_builtin(routine.source, name, args))
        effects = BUILTINS[name].effects
        changes = bool(effects & _CHANGES)
        if effects & Effect.DELEGATE:
            return reached._replace(writes=True)
        if effects & Effect.STATE:
            owner = self.routines.resolution.machine_cell(routine.cell)
            waits = reached.waits or (owner is not None and is_shared(self.routines.program, owner))
        elif effects & (Effect.READ_JOBS | Effect.NEXT_ID):  # these may ask a database server
            waits = self.has_scale()
        else:
            waits = bool(effects & Effect.WRITE_STREAM)
        return RoutineEffect(waits, changes, reached.outside, changes)

    def emit(self, routine: Routine, signal: str) -> RoutineEffect:
        """Return the effect of emitting a signal, including that of every receiving handler."""
        receivers = self.routines.resolution.receivers(routine.cell, signal)
        return self._of_bodies(receivers)._replace(writes=True, changes=True)


def may_change(program: Program, handler: n.Handler) -> bool:
    """Return whether a handler may have side effects. False is a proof that it has none."""
    routines = Routines(program)
    EffectAnalysis(routines)
    return routines.of(handler.body).changes
