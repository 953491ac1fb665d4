"""Proves that a program never creates a row under the key of a deleted one.

That holds if each write to the slot has a new id or UUID as its key, or changes a row that it has
read from the slot. What this analysis cannot follow counts as a reuse.
"""

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.effects import Operation, effects_of
from .fresh_keys import inserting_handlers

_MAX_DEPTH = 12


def has_single_use_keys(program: Program, slot: str) -> bool:
    """Return whether the program draws every key of a slot, which is named as `Cell.slot`."""
    effects, origins = effects_of(program), _Origins(program)
    bodies = (body for body in effects.graph.bodies if not body.is_test)
    inserts = [
        write
        for write in effects.in_bodies(bodies, Effect.WRITE_SLOT)
        if write.name != "delete" and _is_on(write, slot) and not origins.is_update(write, slot)
    ]
    return bool(inserts) and all(map(origins.has_new_key, inserts))


def _is_on(operation: Operation, slot: str) -> bool:
    if operation.slot is None:
        return False
    cell, declared = operation.slot
    return f".{slot}".endswith(f".{cell.name}.{declared.name}")


class _Origins:
    """Follows the keys and values of writes back through variables and calls."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._effects = effects_of(program)
        self._graph = self._effects.graph

    def has_new_key(self, write: Operation) -> bool:
        if not write.args:
            return False
        if inserting_handlers(self._program, write.args[0]) == ():
            return True
        key = self._definition(write.body, write.args[0])
        operation = self._effects.at(write.body, key)
        return operation is not None and operation.name == "uuid"

    def is_update(self, write: Operation, slot: str) -> bool:
        return len(write.args) == 2 and self._is_stored_row(write.body, write.args[1], slot, 0)

    def _is_stored_row(self, body: Body, value: n.Node, slot: str, depth: int) -> bool:
        """Return whether a value is a row of the slot, perhaps with some fields replaced."""
        if depth > _MAX_DEPTH:
            return False
        value = self._definition(body, value)
        if (read := self._effects.at(body, value)) and _is_on(read, slot):
            return read.name in ("get", n.INDEX)
        match value:  # `row ?? fail(…)`, as it is expanded
            case n.Match(row, (n.Arm((n.Binding(name),), body=n.Block((n.Require(), last))),)):
                is_unchanged = last == n.ExprStmt(n.Name(name))
                return is_unchanged and self._is_stored_row(body, row, slot, depth + 1)
        if not isinstance(value, n.Call):
            return False
        for edge in self._graph.edges_at(body, value):
            results = self._results(edge.callee) if edge.kind == "call" else []
            return bool(results) and all(
                self._is_stored_row(edge.callee, result, slot, depth + 1) for result in results
            )
        is_copy = isinstance(value, n.Update | n.Merge)
        return is_copy and self._is_stored_row(body, value.args[0], slot, depth + 1)

    def _results(self, body: Body) -> list[n.Node]:
        last = body.root.statements[-1:] if isinstance(body.root, n.Block) else ()
        if not (last and isinstance(last[0], n.ExprStmt | n.Return)):
            return []
        nodes = self._graph.resolution.nodes(body)
        return [last[0].value, *(node.value for node in nodes if isinstance(node, n.Return))]

    def _definition(self, body: Body, value: n.Node) -> n.Node:
        """Return the value of a variable that is bound once, or of a field of a literal in one."""
        match value:
            case n.Name(name=name) if name not in body.params:
                nodes = self._graph.resolution.nodes(body)
                bindings = [node for node in nodes if name in bound_names(node)]
                if len(bindings) == 1 and isinstance(bindings[0], n.Let):
                    return bindings[0].value
            case n.Field(target=target, name=name):
                if isinstance(record := self._definition(body, target), n.Record):
                    return dict(record.fields).get(name, value)
        return value
