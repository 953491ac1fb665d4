"""The slots that backfills use, and the order that this gives to the migrations of several cells.

With `use Users.users: … [after 2]`, a backfill waits for migration 2 of `Users`. Each later
migration of `Users` that uses `users` waits for the backfill.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.backfills import WRITES, local_name, slot_operation
from ...frontend.program import Program, handlers_of, per_program, sections, slots_of, stored_name
from ..code.bodies import Body, handler_body
from ..code.callgraph import call_graph
from .stored_names import stored_names

MigrationId = tuple[str, int]
"""The stored path of a cell, and the number of one of its migrations."""


class UsedSlot(NamedTuple):
    """A slot that is now `name` in `cell`. It is used `after` that migration of `cell`.

    Queries are planned for its `snapshot`, which has the types of the migration file.
    """

    use: n.SlotUse
    cell: n.Cell
    name: str
    after: int
    is_written: bool
    local_name: str
    snapshot: n.Slot

    @property
    def later_migrations(self) -> list[n.Migration]:
        """The migrations of its cell whose steps have not yet run when the backfill does."""
        return [later for later in sections(self.cell, n.Migration) if later.number > self.after]


def backfill_bodies(cell: n.Cell, migration: n.Migration) -> list[Body]:
    """Return the body of each backfill of a migration."""
    return [handler_body(cell, handlers_of(cell)[step.handler]) for step in migration.backfills]


def changes_slot(migration: n.Migration, name: str) -> bool:
    """Return whether a migration converts or drops the rows or keys of a slot of its cell."""
    changed: list[str] = []
    for step in migration.steps:
        if isinstance(step, n.Drop):
            changed.append(step.stored)
        elif isinstance(step, n.Conversion) and step.kind in ("rows", "keys"):
            changed += step.source, step.target
    return name in changed


@per_program
def backfills_of(program: Program) -> Backfills:
    """Return the program's `Backfills`."""
    return Backfills(program)


class Backfills:
    """The `slots` of each migration with a backfill, and what each migration `waits_for`."""

    def __init__(self, program: Program) -> None:
        self._program, self.analyses = program, program.analyses
        self._names = stored_names(program)
        self.migrations = {
            self.id_of(cell, migration): (cell, migration)
            for cell in program.all_cells
            for migration in sections(cell, n.Migration)
        }
        self.slots = {
            identity: list(self._used_slots(cell, migration))
            for identity, (cell, migration) in self.migrations.items()
            if migration.backfills
        }
        self.snapshots = {id(used.snapshot): used for own in self.slots.values() for used in own}
        """All used slots, by the ids of their snapshots."""
        self.waits_for: defaultdict[MigrationId, set[MigrationId]] = defaultdict(set)
        for backfill in self.slots:
            self._add_order(backfill)

    def id_of(self, cell: n.Cell, migration: n.Migration) -> MigrationId:
        return self._names.path(cell), migration.number

    def slots_of(self, cell: n.Cell, migration: n.Migration) -> list[UsedSlot]:
        return self.slots.get(self.id_of(cell, migration), [])

    def used_in(self, body: Body, name: str) -> UsedSlot | None:
        """Return the slot that a name stands for in the code of a migration file."""
        for used in self.snapshots.values():
            if used.local_name == name and used.use.span.source is body.root.span.source:
                return used
        return None

    def title(self, identity: MigrationId) -> str:
        path, number = identity
        return f"migration {number} of '{self._names.cells[path].name}'"

    def _used_slots(self, cell: n.Cell, migration: n.Migration) -> Iterator[UsedSlot]:
        bodies = call_graph(self._program).reachable(backfill_bodies(cell, migration))
        nodes = (*walk(body.root) for body in bodies)
        operations = set(filter(None, map(slot_operation, nodes)))
        used = {slot for slot, _ in operations} | {step.source for step in migration.backfills}
        written = {slot for slot, operation in operations if operation in WRITES}
        for use in migration.uses:
            home = self._names.cells.get(use.cell) if use.cell else cell
            local = local_name(migration, use)
            if home is not None and local in used:
                owner, name = self._current(home, use.name)
                after = migration.number - 1 if use.after is None else use.after
                # A slot moves to another cell without its migrations, so all of those are later.
                if owner is not home:
                    after = 0
                snapshot = n.Slot(name, use.type, span=use.span)
                yield UsedSlot(use, owner, name, after, local in written, local, snapshot)

    def _current(self, home: n.Cell, stored: str) -> tuple[n.Cell, str]:
        """Return the cell and name that a slot has now. A dropped one keeps those that it had."""
        for name, slot in slots_of(home).items():
            if stored_name(slot) == stored:
                return home, name
        for cell in self._program.all_cells:
            for name, slot in slots_of(cell).items():
                if self._names.of(cell, slot) == f"{self._names.path(home)}.{stored}":
                    return cell, name
        return home, stored

    def _add_order(self, backfill: MigrationId) -> None:
        cell, migration = self.migrations[backfill]
        for use in migration.uses:
            if use.after and (use.cell, use.after) in self.migrations:
                self.waits_for[backfill].add((use.cell, use.after))
        for slot in (slot for slot in self.slots[backfill] if slot.cell is not cell):
            for later in slot.later_migrations:
                successor = self.id_of(slot.cell, later)
                if changes_slot(later, slot.name) or self.contends(successor, slot):
                    self.waits_for[successor].add(backfill)

    def contends(self, identity: MigrationId, slot: UsedSlot) -> bool:
        """Return whether a migration's backfill uses `slot` too, and one of the two writes it."""
        return any(
            own.cell is slot.cell and own.name == slot.name and (own.is_written or slot.is_written)
            for own in self.slots.get(identity, ())
        )

    def superseded_by(self, backfill: MigrationId) -> str:
        """Return the title of a migration that changes a backfill's slots after it, or ""."""
        for slot in self.slots.get(backfill, ()):
            for later in slot.later_migrations:
                if changes_slot(later, slot.name):
                    return self.title(self.id_of(slot.cell, later))
        return ""

    def predecessors(self, identity: MigrationId) -> set[MigrationId]:
        """Return all migrations that must be done before one begins."""
        earlier: set[MigrationId] = set()
        pending = [identity]
        for path, number in pending:  # grows during iteration
            direct = {(path, number - 1), *self.waits_for[path, number]} & self.migrations.keys()
            pending += direct - earlier
            earlier |= direct
        return earlier
