"""Links the files that have a top-level `migrate N of Cell` into a program (design/schemas.md).

    cell type User { zip: String }
    migrate 2 of Blog { convert users(old: Int) -> User { … } }

becomes the type `User__Blog_2`, and a migration of the cell that is stored as `Blog`. Each file is
desugared as a program of its own, so no name in it depends on the rest.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from somart.core.model.stored_types import REMOVED

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..declarations.backfills import with_backfill_helpers
from ..declarations.migration_results import with_result_types
from ..diagnostics import Diagnostic, Severity
from ..program import Program, handlers_of, sections, slots_of, stored_name
from ..syntax.shorthands import type_value
from .desugar import Outcome, desugar
from .slot_names import with_own_slots

HOLE = "todo"
_HOST = "_Migration"
_UNIQUE_NAME = re.compile(r"\b(?:_migrate_\d+_)?(\w+?)__[A-Za-z]\w*?_\d+(?:_*|_input)\b")


def as_written(message: str) -> str:
    """Return a message without what linking has added to the names in it."""
    return _UNIQUE_NAME.sub(r"\1", message).replace(REMOVED, "")


def with_former_cells(program: Program, files: Sequence[n.Module]) -> Program:
    """Return the program with an empty cell for each removed one that has migrations."""
    for migration in (*file.migrations for file in files):
        path, span = migration.cell or "", migration.span
        if "." not in path and _cell_at(program.cells, path) is None:
            former = n.Cell("cell", path, (), name_span=span, span=span)
            program = program.with_cells((*program.cells, former))
    return program


def with_migration_files(program: Program, files: Sequence[n.Module]) -> Outcome:
    """Return a desugared program with the types and migrations of some files, and the errors."""
    linked: list[_LinkedFile] = []
    errors: list[Diagnostic] = []
    for file in files:
        problems = list(_misplaced(file, program))
        if not problems:
            alone, problems = _desugared(file, program)
            problems = problems or list(_borrowed(alone, program))
        if not problems:
            linked.append(_LinkedFile(alone, [other.suffix for other in linked]))
        errors += problems
    added: dict[int, list[n.Section]] = {}
    for link in linked:
        cell = _cell_at(program.cells, link.path)
        assert cell is not None  # see `_misplaced`
        added.setdefault(id(cell), []).extend(link.sections_for(cell, linked))
    cells = [_extended(cell, added) for cell in program.cells]
    cells += (*link.types() for link in linked)
    snapshots = {unique: name for link in linked for name, unique in link.type_names.items()}
    return with_result_types(replace(program.with_cells((*cells,)), snapshots=snapshots)), errors


def without_migration_files(program: Program) -> Program:
    """Return a loaded program without what those files declare, for tools that describe it."""

    def own(node: n.Node) -> n.Node:
        if not isinstance(node, n.Cell):
            return node
        parts = (part for part in node.sections if part.span.source not in files)
        return replace(node, sections=tuple(parts))

    if not (files := program.migration_files):
        return program
    cells = (cell for cell in program.cells if cell.span.source not in files)
    return program.with_cells(tuple(rewrite(cell, own) for cell in cells))


def _cell_at(cells: Sequence[n.Cell], path: str) -> n.Cell | None:
    """Return the cell with a stored path."""
    first, _, rest = path.partition(".")
    cell = next((c for c in cells if c.kind == "cell" and stored_name(c) == first), None)
    if cell is None or not rest:
        return cell
    return _cell_at([*part.cells for part in sections(cell, n.Interior)], rest)


def _extended(cell: n.Cell, added: dict[int, list[n.Section]]) -> n.Cell:
    """Return a cell with further sections. Files have no order, so its migrations are sorted."""
    parts = [
        (
            replace(part, cells=tuple(_extended(inner, added) for inner in part.cells))
            if isinstance(part, n.Interior)
            else part
        )
        for part in (*cell.sections, *added.get(id(cell), ()))
    ]
    if id(cell) in added:
        parts.sort(key=lambda part: part.number if isinstance(part, n.Migration) else -1)
    return replace(cell, sections=tuple(parts))


def _error(message: str, node: n.Node, fix: str) -> Diagnostic:
    return Diagnostic("E037", Severity.ERROR, message, node.span, fix=fix)


def _misplaced(file: n.Module, program: Program) -> Iterator[Diagnostic]:
    migration, *others = file.migrations
    if _cell_at(program.cells, migration.cell or "") is None:
        fix = "declare that cell again, even if it is empty"
        yield _error(f"no cell is stored as '{migration.cell}'", migration, fix)
    cells = (cell for cell in file.cells if cell.kind != "type")
    items = (*file.uses, *cells, *file.tests, *file.settings, *file.scales)
    for item in (*items, *others):
        message = "a migration file has one migration, and only its types and constants"
        yield _error(message, item, "move this into another file")


def _desugared(file: n.Module, program: Program) -> Outcome:
    """Return a file as a program, whose last declared cell has the migration and its helpers."""
    holes: list[n.Todo] = []

    def without_hole(node: n.Node) -> n.Node:
        match node:
            case n.Call(name, (n.Str() as text,)) if name == HOLE:
                holes.append(n.Todo(text.value, span=node.span))
                # Like `fail`, it fits any type. `check` rejects the program in any case.
                return replace(node, name="fail", args=(n.Int(500, span=node.span), text))
        return node

    migration = rewrite(file.migrations[0], without_hole)
    migration, errors = with_backfill_helpers(with_own_slots(migration, migration.cell or ""))
    if errors:
        return program, errors
    ordered = sorted((*migration.holes, *holes), key=lambda hole: hole.span.start)
    parts: tuple[n.Section, ...]
    parts = (replace(migration, helpers=(), holes=tuple(ordered)), *migration.helpers)
    host = n.Cell("cell", _HOST, parts, name_span=migration.span, span=migration.span)
    source = file.span.source
    alone = Program(source, (source,), (*file.cells, host), (file,))
    return desugar(replace(alone, type_constant=program.type_constant), [file])


def _borrowed(alone: Program, program: Program) -> Iterator[Diagnostic]:
    """Report the types and variants that a file would otherwise take from the program."""
    types = {*program.type_names} - {*alone.type_names}
    values = {*types, *program.variants} - {*alone.type_names, *alone.variants}
    for node in (*walk(cell) for cell in alone.cells):
        if isinstance(node, n.TypeRef | n.Record | n.Name | n.Call | n.VariantPattern):
            borrowed = types if isinstance(node, n.TypeRef) else values
            if node.name in borrowed:
                message = f"'{node.name}' belongs to the program, which will change"
                yield _error(message, node, "declare it in this file, as it is now")


def _current_states(machine: n.Machine, steps: Sequence[n.Node]) -> dict[str, str]:
    """Return the names of states by their stored ones, where those differ.

    A state that some steps remove is marked if a renamed one has taken its name since.
    """
    own = (
        x for x in steps if isinstance(x, n.StateConversion) and x.machine == stored_name(machine)
    )
    removed = {old for step in own for old, _ in step.moves}
    marked = {
        state.name: state.name + REMOVED for state in machine.renamed if state.name in removed
    }
    return marked | {stored_name(state): state.name for state in machine.renamed}


class _LinkedFile:
    """The declarations of a desugared file, under names that are unique in the program."""

    def __init__(self, alone: Program, taken: Sequence[str]) -> None:
        self._alone = alone
        self._host = alone.cells_by_name[_HOST]
        (self._migration,) = sections(self._host, n.Migration)
        self.path, number = self._migration.cell or "", self._migration.number
        self.suffix = f"__{self.path.replace('.', '_')}_{number}"
        while self.suffix in taken:  # `check` reports two migrations with one number
            self.suffix += "_"
        self.type_names = {c.name: c.name + self.suffix for c in alone.cells if c.kind == "type"}
        self._variants = {
            key: f"{self.type_names[info.type_name]}.{info.decl.name}"
            for key, info in alone.variants.items()
        }
        prefix = f"_migrate_{number}_"
        self._handlers = {
            name: prefix + name.removeprefix(prefix) + self.suffix
            for name in handlers_of(self._host)
        }

    def types(self) -> Iterator[n.Cell]:
        """Yield the types. Rows have the name of a sum type in them, but not that of a record."""
        for cell in (cell for cell in self._alone.cells if cell.kind == "type"):
            was = (
                n.Was(stored_name(cell), span=cell.name_span)
                if cell.name in self._alone.sums
                else None
            )
            yield replace(self._renamed(cell), name=self.type_names[cell.name], was=was)

    def sections_for(self, cell: n.Cell, files: Sequence[_LinkedFile]) -> Iterator[n.Section]:
        """Yield the migration and its handlers, for the cell as it is declared now."""
        migration = self._renamed(self._migration)
        others = (file._migration for file in files if file.path == self.path)
        onward = [*x.steps for x in others if x.number >= migration.number]
        steps = (self._step(step, cell, onward) for step in migration.steps)
        yield replace(migration, steps=tuple(steps))
        for handler in sections(self._host, n.Handler):
            yield replace(self._renamed(handler), name=self._handlers[handler.name])

    def _step(
        self,
        step: n.Conversion | n.StateConversion | n.RunConversion | n.Drop,
        cell: n.Cell,
        onward: Sequence[n.Node],
    ) -> n.Conversion | n.StateConversion | n.RunConversion | n.Drop:
        """Replace the stored names in a step by current ones. `onward` has all steps from here."""
        if isinstance(step, n.Conversion):
            members = handlers_of(cell) if step.kind == "jobs" else slots_of(cell)
            current = {stored_name(member): name for name, member in members.items()}
            source, target = (current.get(name, name) for name in (step.source, step.target))
            return replace(step, source=source, target=target, handler=self._handlers[step.handler])
        if isinstance(step, n.StateConversion):
            for machine in sections(cell, n.Machine):
                if stored_name(machine) == step.machine:
                    current = _current_states(machine, onward)
                    moves = tuple((current.get(a, a), current.get(b, b)) for a, b in step.moves)
                    return replace(step, machine=machine.name, moves=moves)
        return step

    def _renamed[N: n.Node](self, root: N) -> N:
        variables = {*bound_names(node) for node in walk(root)}

        def renamed(node: n.Node) -> n.Node:
            match node:
                case n.Str(type=n.TypeRef() as ref):
                    return replace(type_value(ref), span=node.span)
                case n.VariantPattern(name) if name in self._variants:
                    owner = self._variants[name].partition(".")[0]
                    return replace(node, name=self._variants[name], type_name=owner)
                case n.Name(name) | n.Call(name) | n.Record(name) if name in self._variants:
                    return replace(node, name=self._variants[name])
                case n.TypeRef(name) | n.Record(name) if name in self.type_names:
                    return replace(node, name=self.type_names[name])
                case n.Backfill(handler=handler):
                    return replace(node, handler=self._handlers[handler])
                case n.Call(name) if name in self._handlers and name not in variables:
                    return replace(node, name=self._handlers[name])
            return node

        return rewrite(root, renamed)
