"""Lowers key slices to methods, and hands them to `somart/core/txn/prefetch/read_ahead.py`.

See design/execution.md.
"""

from collections.abc import Sequence
from typing import Protocol

from somart.core.model.program_spec import KEY_METHOD, REHEARSAL_METHOD

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...resolve.batched_reads import KeyStep, batched_reads, may_stop
from ...resolve.code.bodies import Body
from ...resolve.code.effects import combined
from ...resolve.code.scopes import FunctionScope, Var
from ..analysis.effect_analysis import EffectAnalysis
from ..naming.routines import Routine, Routines
from ..python.code_writer import CodeWriter, Method
from ..python.py_expr import PyExpr
from ..python.stage_marks import unmarked
from ..python.unused_variables import mark_unused
from .rehearsals import RehearsedLoop

_KEYS = "soma_keys"


class Lowering(Protocol):
    """The part of `RoutineLowering` that key methods need."""

    routines: Routines
    routine: Routine
    effects: EffectAnalysis
    function: FunctionScope
    copy_name: str
    out: CodeWriter
    statics: dict[Var, str]

    def py(self, var: Var) -> str: ...

    def use(self, name: str) -> str: ...

    def expr(self, node: n.Node) -> PyExpr: ...

    def truth(self, ex: PyExpr) -> PyExpr: ...

    def cell_path(self, cell: n.Cell) -> str: ...

    def cell_object(self) -> str: ...

    def slot_path(self, cell: n.Cell, slot: n.Slot) -> str: ...


class KeyMethods:
    """The key methods of one routine. They are added to `methods`, by name."""

    def __init__(self, lowering: Lowering, methods: dict[str, Method]) -> None:
        self._lowering, self._methods = lowering, methods
        self._routines, self._routine = lowering.routines, lowering.routine
        self._reads = batched_reads(lowering.routines.program)
        self.is_lowering = False
        """Whether expressions are being lowered for a key method, which cannot wait."""

    def begin_handler(self) -> None:
        """Add a handler's key method. Where the runtime does not call it first, announce it."""
        lowering, body = self._lowering, self._routine.source
        if body.handler is None or not (steps := self._reads.key_slice(body).steps):
            return
        variables = self._routine.scopes.function.variables
        params = [lowering.py(var) for var in variables if var.origin == "param"]
        name = KEY_METHOD + self._stem(body)
        self._add(name, [f"{param}: Value = None" for param in params], steps)
        is_inner = self._routines.graph.callers(body) or id(body.root) in self._routines.inner
        if is_inner and self._has_several_reads(body.root):
            listed = ", ".join([f"self.{name}", *params])
            lowering.out.add(f"{lowering.use('read_ahead')}.expect({listed})")

    def rehearsal(self, node: n.For) -> RehearsedLoop | None:
        """Return a loop's rehearsal, if it has one. Its method is for `add_method`."""
        lowering, routine = self._lowering, self._routine
        waits = lowering.effects.of(routine, node.body).waits
        if not (waits and self._reads.is_rehearsed(routine.source, node)):
            return None
        name = f"{REHEARSAL_METHOD}{self._part_name(node)}{lowering.copy_name}"
        return RehearsedLoop(name, routine, lowering.function, node)

    def add_method(self, method: Method) -> None:
        """Add a method, unless its code has been lowered before."""
        self._lowering.use("Value")
        self._methods.setdefault(method.name, method)

    def loop_items(self, node: n.For, source: str, rehearsal: RehearsedLoop | None) -> str:
        """Return what a loop iterates over, with read-ahead if it has keys or a rehearsal."""
        args = [keys] if (keys := self._of_part(node)) else []
        if rehearsal is not None:
            args.append(f"rehearsal={rehearsal.argument()}")
        if not args:
            return source
        if may_stop(node):
            args.append("may_stop=True")
        return f"{self._lowering.use('read_ahead')}.items({', '.join([source, *args])})"

    def lambda_options(self, node: n.Lambda) -> str:
        """Return the keyword arguments of an async `Lambda`."""
        if not self._reads.is_batched(self._routine.source, node):
            is_rehearsed = self._reads.is_rehearsed(self._routine.source, node)
            return _keys_option(self._of_part(node)) + (", rehearsed=True" if is_rehearsed else "")
        reductions = (c for c in self._routine.nodes if type(c) is n.Call and c.name == "reduce")
        is_reducer = any(arg is node for call in reductions for arg in call.args)
        has_keys = is_reducer or self._has_several_reads(node)
        return ", batched=True" + _keys_option(self._of_part(node) if has_keys else "")

    def _has_several_reads(self, root: n.Node) -> bool:
        """Return whether several nodes read. A single helper announces its own keys."""
        effects, body = self._reads.effects, self._routine.source
        found = (combined(effects.within(body, [node])) for node in walk(root))
        return sum(bool(one & (Effect.READ_SLOT | Effect.STATE)) for one in found) > 1

    def _of_part(self, node: n.For | n.Lambda) -> str:
        """Add the key method of a loop or lambda. Return it and its arguments, or "" for none."""
        routine, py = self._routine, self._lowering.py
        steps, inputs = self._reads.key_slice(routine.source, node)
        item = routine.scopes.var(node)
        if item is None or item not in inputs:
            return ""
        name = KEY_METHOD + self._part_name(node)
        outer = [py(var) for var in inputs if var is not item]
        self._add(name, [f"{param}: Value" for param in (*outer, py(item))], steps)
        return ", ".join([f"self.{name}", *outer])

    def _part_name(self, node: n.For | n.Lambda) -> str:
        parts = [id(part) for part in self._routine.nodes if isinstance(part, n.For | n.Lambda)]
        return f"{parts.index(id(node)) + 1}_{self._stem(self._routine.source)}"

    def _stem(self, body: Body) -> str:
        if body.handler is not None:
            return self._routines.names.of(body.cell).handlers[body.name]
        return str(self._routines.positions[id(body.root)])

    def _add(self, name: str, params: list[str], steps: Sequence[KeyStep]) -> None:
        if name in self._methods:  # some expressions are lowered twice
            return
        lowering = self._lowering
        outer = lowering.out, lowering.statics
        lowering.out = out = CodeWriter(steps[0].node.span)
        lowering.statics = dict.fromkeys(self._routine.scopes.all_variables, lowering.use("Value"))
        self.is_lowering = True
        self._block(steps)
        self.is_lowering = False
        lowering.out, lowering.statics = outer
        mark_unused(out.lines, self._routine)
        collector = f"{_KEYS}: {lowering.use('read_ahead')}.KeyCollector"
        self._methods[name] = Method(name, [collector, *params], out.lines, result="None")

    def _block(self, steps: Sequence[KeyStep]) -> None:
        lowering, out = self._lowering, self._lowering.out
        written: set[str] = set()
        for step in steps:
            values = [lowering.expr(one) if one else PyExpr("None") for one in step.values]
            texts, var = [value.text for value in values], self._routine.scopes.var(step.node)
            if step.operation or step.callee:
                if (line := unmarked(self._request(step, texts))) not in written:
                    written.add(line)
                    out.add(line)
            elif var is None:
                self._branches(lowering.truth(values[0]).text, *step.blocks)
            elif isinstance(step.node, n.Let):
                out.add(f"{lowering.py(var)}: Value = {texts[0]}")
            else:
                function = "range" if len(texts) == 2 else f"{lowering.use('ops')}.iterate"
                items = f"{_KEYS}.each({function}({', '.join(texts)}))"
                with out.suite(f"for {lowering.py(var)} in {items}:"):
                    self._block(step.blocks[0])

    def _branches(self, condition: str, *blocks: Sequence[KeyStep]) -> None:
        heads = (f"if {condition}:", "else:" if blocks[0] else f"if not ({condition}):")
        for head, block in zip(heads, blocks, strict=True):
            if block:
                with self._lowering.out.suite(head):
                    self._block(block)

    def _request(self, step: KeyStep, values: list[str]) -> str:
        lowering = self._lowering
        if step.callee is not None:
            method = f"{lowering.cell_path(step.callee.cell)}.{KEY_METHOD}{self._stem(step.callee)}"
            return f"{_KEYS}.call({', '.join([method, *values])})"
        assert step.operation is not None
        if step.operation.slot is None:
            changes = ", changes=True" if step.operation.effects & Effect.WRITE_STATE else ""
            return f"{_KEYS}.state({lowering.cell_object()}, {values[0]}{changes})"
        args = f"{lowering.slot_path(*step.operation.slot)}, {values[0]}"
        if step.operation.name == "delete":
            return f"{_KEYS}.key({args}, deletes=True)"
        return f"{_KEYS}.{'key' if step.operation.name == 'has' else 'row'}({args})"


def _keys_option(keys: str) -> str:
    return f", keys=[{keys}]" if keys else ""
