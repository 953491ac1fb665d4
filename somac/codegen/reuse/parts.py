"""Divides a program into parts, and finds those that the code of each cell depends on.

A part is a section of a cell, such as a handler or the fields of a record. It needs the handlers
that it runs, the types that it names, and the declarations of the cells whose slots it uses.
Declarations of slots, rules, policies and state machines affect code in too many ways to follow,
so all code depends on their syntax trees. Only an index concerns just the users of its cell.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from ...analyses.rule_checks import parts_reading
from ...frontend import nodes as n
from ...frontend.ast_walk import rewrite, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, tracked
from ...frontend.source import Source, Span
from ...plan.isolated_cells import isolated_cells
from ...plan.pipelines import pipelines_of
from ...plan.read_plans import roles_handler
from ...resolve.annotations.slot_properties import INDEXED
from ...resolve.batched_reads import batched_reads, calls_stored_lambda
from ...resolve.code.bodies import Body, all_bodies
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import job_calls
from ..cells.cell_modules import CellModules, file_name
from ..lowering import ModuleContext
from ..naming.routines import Routine
from .digests import Encoder, digest, flattened
from .summaries import Summaries, of_nodes

_CODE = (n.Handler, n.Test)
_FOLLOWED = (*_CODE, n.Every, n.After, n.RecordFields, n.Variants)
"""The sections that only the parts which need them depend on."""


@dataclass(eq=False, repr=False)
class Part:
    """A part, with the `spans` of its nodes. `digest` covers no other part, and no line."""

    name: str
    digest: bytes = b""
    spans: Sequence[Span] = ()
    needs: list[Part] = field(default_factory=list)


class _Code(NamedTuple):
    """A section with the digest of its `tree`, and one that also covers its text and its types.

    The `tree` of a memory lacks its indexes. `words` are the names in its nodes and their types.
    """

    node: n.Node
    tree: bytes
    digest: bytes
    words: set[object]
    spans: list[Span]


class _Section(NamedTuple):
    cell: n.Cell
    code: _Code
    part: Part
    routines: list[Routine]


class _CellParts(NamedTuple):
    """`storage` stands for the cell's declarations, and needs all `sections` but its code."""

    storage: Part
    sections: list[_Section]


class CellInputs(NamedTuple):
    """The `parts` that the code of a cell depends on, and a `key` for them and the summaries."""

    key: str
    parts: list[Part]


class ProgramParts:
    """The parts of one program."""

    def __init__(self, context: ModuleContext) -> None:
        self._routines, self._program = context.routines, context.routines.program
        self._resolution, self._effects = self._routines.resolution, effects_of(self._program)
        self._summaries, self._encoder = Summaries(context), Encoder()
        self._cells = {id(cell): self._divided(cell) for cell in self._program.all_cells}
        sections = [*cell.sections for cell in self._cells.values()]
        self._by_root = {id(x.body): section.part for section in sections for x in section.routines}
        self._types = self._types_by_name()
        for job in job_calls(self._program):
            handlers = filter(None, (job.callee, job.done, job.failed))
            self._part_of(job.caller).needs += map(self._part_of, handlers)
        self._shared = [self._encoded(self._summaries.of_program())]
        for cell in self._program.all_cells:
            self._describe_cell(cell)
        for section in sections:
            self._describe(section)
        self._shared_digest = digest(self._shared)

    def inputs_of(self, modules: CellModules) -> CellInputs:
        """Return what the code of a top-level cell depends on."""
        own: list[object] = [modules.context.plans.text()]
        roots: list[Part] = []
        for lowering in modules.lowerings:
            storage, sections = self._cells[id(lowering.cell)]
            routines = [*section.routines for section in sections]
            own.append(self._encoded(self._summaries.of_cell(lowering, routines)))
            roots += storage, *(section.part for section in sections)
            # The copy of a helper contains the query of its caller.
            copies = (*self._routines.copies_of(routine) for routine in routines)
            roots += (self._by_root[id(self._routines.origins[copy].body)] for copy in copies)
        if roles := roles_handler(self._program):  # its reads are in every read plan
            roots.append(self._part_of(roles))
        parts = list(dict.fromkeys(roots))
        seen = set(parts)
        for part in parts:  # grows during iteration
            for needed in part.needs:
                if needed not in seen:
                    seen.add(needed)
                    parts.append(needed)
        key = digest([self._shared_digest, own, [part.digest for part in parts]])
        return CellInputs(key.hex(), parts)

    def _divided(self, cell: n.Cell) -> _CellParts:
        names, sections = self._routines.names.of(cell), []
        for code in _code_of(self._program, cell):
            node = code.node
            name = names.handlers.get(node.name) if isinstance(node, n.Handler) else None
            routines = self._routines.among(self._resolution.written(node))
            sections.append(_Section(cell, code, Part(f"{names.class_name}.{name}"), routines))
        declarations = [
            section.part
            for section in sections
            if isinstance(section.code.node, n.Workflow) or not isinstance(section.code.node, _CODE)
        ]
        return _CellParts(Part(names.class_name, needs=declarations), sections)

    def _types_by_name(self) -> dict[object, list[Part]]:
        """Return the declarations of the types, by their names and those of their variants."""
        types: dict[object, list[Part]] = {}
        for cell in self._program.all_cells:
            if cell.kind == "type" or cell.name in self._program.records:
                variants = self._program.sums.get(cell.name, ())
                for name in (cell.name, *variants, *(f"{cell.name}.{x}" for x in variants)):
                    types.setdefault(name, []).append(self._cells[id(cell)].storage)
        return types

    def _part_of(self, body: Body) -> Part:
        return self._by_root[id(body.root)]

    def _encoded(self, summary: Iterable[object]) -> object:
        return self._encoder.plain(list(summary))

    def _describe_cell(self, cell: n.Cell) -> None:
        names, storage = self._routines.names.of(cell), self._cells[id(cell)].storage
        head = flattened(walk(replace(cell, sections=())))
        head += names.class_name, names.module, self._program.snapshots.get(cell.name)
        if cell.kind not in ("type", "test"):
            self._shared.append((head, names.path, [*names.slots.values()]))
        indexes = self._encoded(self._summaries.of_storage(cell))
        storage.digest = digest([head, file_name(cell.span.source), indexes])
        storage.spans = [cell.span]
        storage.needs += self._named_parts(cell, set(head))
        if id(cell) in isolated_cells(self._program):  # its queries stand for its indexes
            listing = pipelines_of(self._program).listing
            storage.needs += (self._part_of(x) for x in all_bodies(cell) if id(x.root) in listing)

    def _describe(self, section: _Section) -> None:
        cell, code, part, routines = section
        is_property = cell.kind == "test" and isinstance(code.node, n.PropertyTest)
        if not (isinstance(code.node, _FOLLOWED) or is_property):
            self._shared.append((part.name, code.tree))
        self._encoder.type_names = set()
        decided = [self._encoded(self._summaries.of_routine(routine)) for routine in routines]
        words = code.words | self._encoder.type_names
        part.needs += self._named_parts(cell, words)
        for routine in routines:
            part.needs += self._used_parts(routine.source)
        if not isinstance(code.node, _CODE):  # a policy names the handler of its condition
            for other in self._cells[id(cell)].sections:
                if isinstance(other.code.node, n.Handler) and other.code.node.name in words:
                    part.needs.append(other.part)
        part.spans = code.spans
        part.digest = digest([part.name, code.digest, decided, [one.name for one in part.needs]])

    def _named_parts(self, cell: n.Cell, words: set[object]) -> Iterator[Part]:
        """Yield the declarations of the types and slots that some words in a cell may name."""
        for name in sorted(map(str, self._types.keys() & words)):
            yield from self._types[name]
        for name in sorted(map(str, words & self._program.slot_spellings)):
            if slot := self._resolution.find_slot(cell, name):
                yield self._cells[id(slot[0])].storage

    def _used_parts(self, body: Body) -> Iterator[Part]:
        """Yield the code that a body may run, and the declarations that apply to it."""
        yield self._cells[id(body.cell)].storage
        bodies = self._routines.graph.callees(body)
        for operation in self._effects.own(body):
            if owner := self._effects.owner(operation):
                yield self._cells[id(owner)].storage
            if operation.effects & Effect.WRITE_DATA and id(body.root) in self._summaries.bounded:
                # The bound of a write includes the rules that it makes the commit evaluate.
                rules = parts_reading(self._program, operation.slot and operation.slot[1])
                bodies += (rule for rule, _ in rules)
            if calls_stored_lambda(operation):
                bodies += (creator for creator, _ in batched_reads(self._program).stored_lambdas)
        yield from map(self._part_of, bodies)


@tracked
def _code_of(program: Program, cell: n.Cell) -> list[_Code]:
    encoder = Encoder()
    flows = (flow.node for flow in program.workflows if flow.cell == cell.name)
    sections = (node for node in (*cell.sections, *flows) if not isinstance(node, n.Interior))
    return [_code(program, section, encoder) for section in sections]


def _code(program: Program, section: n.Node, encoder: Encoder) -> _Code:
    nodes = tuple(walk(section))
    scalars, encoder.type_names = flattened(nodes), set()
    tree, decided = digest(scalars), encoder.plain(list(of_nodes(program, nodes)))
    spans = {(x.source, x.start, x.end): x for node in nodes for x in (node.span, node.site)}
    for source in {source for source, _, _ in spans}:
        source.note_read()
    whole = digest([tree, decided, _texts(section.span, spans)])
    if isinstance(section, n.Memory):
        tree = digest(flattened(walk(rewrite(section, _without_indexes))))
    return _Code(section, tree, whole, {*scalars, *encoder.type_names}, list(spans.values()))


def _without_indexes(node: n.Node) -> n.Node:
    if not isinstance(node, n.Slot):
        return node
    return replace(node, properties=tuple(x for x in node.properties if x.name != INDEXED))


def _texts(section: Span, extents: Iterable[tuple[Source, int, int]]) -> list[object]:
    """Return the lines of a section, and where its nodes are. Loading adds some from elsewhere."""
    text = section.source.text
    first, last = text.rfind("\n", 0, section.start) + 1, text.find("\n", section.end)
    lines = text[first:last] if last >= 0 else text[first:]
    texts: list[object] = [file_name(section.source), lines]
    for source, start, end in extents:
        if source is section.source and first <= start <= end <= first + len(lines):
            texts += start - first, end - first
        else:
            texts += file_name(source), source.text[start:end]
    return texts
