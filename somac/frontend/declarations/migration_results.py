"""Completes the result types of conversions in a cell that has migration files.

A conversion in the cell itself returns what the next one takes. If that is in a file, its sum
types are not those that the cell's code can construct, so the result is a copy that has the
program's. Rows pass between conversions in their stored form, which is the same for both.
"""

from dataclasses import replace

from .. import nodes as n
from ..ast_walk import rewrite
from ..program import Program, sections, stored_name
from .migrations import conversions_of, next_conversion, result_type, signature_name, type_after


def with_result_types(program: Program) -> Program:
    """Return a program whose migration files have just been linked, with all result types."""
    copies = _Copies(program)

    def completed(node: n.Node) -> n.Node:
        if isinstance(node, n.Cell) and any(m.cell for m in sections(node, n.Migration)):
            return _completed(node, copies)
        return node

    cells = [rewrite(cell, completed) for cell in program.cells]
    snapshots = {**program.snapshots, **copies.written}
    return replace(program.with_cells((*cells, *copies.cells)), snapshots=snapshots)


def _completed(cell: n.Cell, copies: _Copies) -> n.Cell:
    changed: dict[int, n.Node] = {}
    signatures: list[n.Handler] = []
    files = {migration.span.source for migration in sections(cell, n.Migration) if migration.cell}
    for migration, step, handler in conversions_of(cell):
        following = next_conversion(cell, step.kind, step.target, migration.number)
        params = copies.fields(step.result) if migration.cell else None
        if following and following.span.source in files and not migration.cell:
            params = tuple(map(copies.param, following.params))
            if step.kind != "jobs":
                result = type_after(cell, step.kind, step.target, migration.number)
                typed = changed[id(step)] = replace(step, result=result and copies.type(result))
                returns = result_type(cell, typed, migration.number)
                changed[id(handler)] = replace(handler, returns=returns)
        if step.kind == "jobs" and params is not None:
            body = n.Block((), span=step.span)
            signatures.append(n.Handler(signature_name(step), params, (), body, span=step.span))
    cell = rewrite(cell, lambda node: changed.get(id(node), node))
    return replace(cell, sections=(*cell.sections, *signatures))


class _Copies:
    """Copies of the records of migration files, in which each sum type is the program's."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._types = {cell.name: cell for cell in program.all_cells if cell.kind == "type"}
        self.written: dict[str, str] = {}
        self.cells: list[n.Cell] = []

    def fields(self, ref: n.TypeRef | None) -> tuple[n.Param, ...]:
        """Return new nodes for the fields of a record type. Other types have none."""
        record = None if ref is None else self._program.records.get(ref.name)
        return () if record is None else rewrite(record, replace).fields

    def param(self, param: n.Param) -> n.Param:
        return rewrite(param, self._node)

    def type(self, ref: n.TypeRef) -> n.TypeRef:
        return rewrite(ref, self._node)

    def _node(self, node: n.Node) -> n.Node:
        if isinstance(node, n.TypeRef | n.Record | n.Name | n.Call):
            owner, dot, _ = node.name.partition(".")
            if owner in self._program.snapshots:
                if owner in self._program.records:
                    return replace(node, name=self._record(owner))
                return replace(node, name=self._variant(node.name) if dot else self._sum(owner))
        return replace(node)

    def _record(self, name: str) -> str:
        copy = f"{name}_input"
        if copy not in self.written:
            self.written[copy] = self._program.snapshots[name]
            self.cells.append(replace(rewrite(self._types[name], self._node), name=copy))
        return copy

    def _sum(self, name: str) -> str:
        """Return the sum type of the program that is most like one of a file."""
        sums, wanted = self._program.sums, self._shapes(name)
        stored = stored_name(self._types[name])
        own = (other for other in sums if other not in self._program.snapshots)
        alike = [other for other in own if stored_name(self._types[other]) == stored]
        return min(alike, key=lambda other: len(wanted ^ self._shapes(other)), default=name)

    def _shapes(self, name: str) -> set[tuple[str, ...]]:
        variants = self._program.sums[name].values()
        return {(stored_name(variant), *dict(variant.fields)) for variant in variants}

    def _variant(self, key: str) -> str:
        variants = self._program.variants
        wanted = self._sum(variants[key].type_name), stored_name(variants[key].decl)
        keys = (
            k for k, info in variants.items() if (info.type_name, stored_name(info.decl)) == wanted
        )
        return next(keys, key)
