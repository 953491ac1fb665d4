"""Validates the rules whose data a migration changes, on the rows as the program sees them."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple, cast

from ..base import limits
from ..model.migration_spec import MigrationSpec
from ..model.rule_spec import INVARIANT, RuleRead
from ..storage.hints import hinted, yield_to_requests
from ..storage.interface import Reader
from ..txn.host import Host
from ..txn.transaction import CURRENT
from .cell_migrations import CellMigrations
lazy from ..rules.constraint import Constraint
lazy from ..rules.registry import Rules
lazy from ..rules.status import Status, advance, violations_text


def affected_rules(cell: CellMigrations, done: int) -> list[Constraint]:
    """Return the constraints that read what the migrations after `done` change.

    Invariants and `unique` are among them only for a slot that is rewritten. `Constraints` checks
    those of other slots, row by row.
    """
    rules: Rules | None = cast("Any", cell.cell.app).rules
    changes = list(_changes(cell, done))
    if not (rules and changes):
        return []

    def is_changed(read: RuleRead) -> bool:
        # None stands for all fields, in `used` as in `read.uses`.
        used = None if read.uses is None else {*read.uses, read.field} - {""}
        return any(
            read.table == table and (unchanged is None or used is None or not used <= unchanged)
            for table, unchanged in changes
        )

    rewritten = {
        cell.slots[step.target].table
        for migration in _checked_migrations(cell, done)
        for step in migration.rewrites
        if step.kind in ("records", "keys") and step.target in cell.slots
    }
    affected = [
        constraint
        for constraint, rule in rules.declared.items()
        if (rule.kind != INVARIANT or rewritten.intersection(constraint.tables))
        and any(is_changed(read) for part in rule.parts for read in part.reads)
    ]
    return affected + [unique for unique in rules.unique if rewritten.intersection(unique.tables)]


def _checked_migrations(cell: CellMigrations, done: int) -> list[MigrationSpec]:
    pending = (migration for number, migration in cell.migrations.items() if number > done)
    return [migration for migration in pending if not migration.skip_rules]


def _changes(cell: CellMigrations, done: int) -> Iterator[tuple[str, set[str] | None]]:
    """Yield each table that the migrations after `done` change, with its unchanged fields.

    The fields are None if rows may appear, move or change as a whole.
    """
    slots = {decl.name: decl.table for decl in cell.cell.soma_slots.values()}
    machines = {machine.decl.name: machine.decl.table for machine in cell.cell.soma_bound}
    for migration in _checked_migrations(cell, done):
        for used in migration.backfill_slots:
            # While the cell serves, a backfill checks the rules with each row instead.
            if used.is_written and migration.number <= cell.offline:
                yield cell.peers[used.cell].cell.soma_table(used.slot), None
        for step in (*migration.conversions, *migration.rewrites):
            table = (machines if step.kind in ("state", "runs") else slots).get(step.target)
            is_in_place = step.source == step.target and step.kind not in ("keys", "state")
            if table and step.kind != "jobs":
                yield table, set(step.keeps) if is_in_place else None


class RuleVerdict(NamedTuple):
    """Whether the rules have been validated for a step, and if so their `violation`, if any."""

    is_validated: bool
    violation: str = ""


NOT_VALIDATED = RuleVerdict(is_validated=False)
VALID = RuleVerdict(is_validated=True)


class RuleCheck:
    """Validates the rules for `cell`, which is one of the app's `cells`.

    A repeated validation starts with the rules that were violated last time.
    """

    def __init__(self, app: Host, cell: CellMigrations, cells: Sequence[CellMigrations]) -> None:
        self._cell = cell
        self._app = app
        self._others = [other for other in cells if other is not cell and other.offline]
        self._violated: dict[Constraint, Status] = {}

    async def violation(self, number: int, done: int) -> str:
        """Return the error that stops migration `number`, or "" if no rule is violated.

        It validates the rules that the migrations after `done` affect.
        """
        rules = affected_rules(self._cell, done)
        postponed = await hinted(self._app.engine, self._postponed) if rules else []
        for rule in sorted(rules, key=lambda rule: rule not in self._violated):
            if rule not in postponed and (rows := await self._violators(rule)):
                return (
                    f"migration {number} of {self._cell.cell.soma_name} leaves {rule.title}"
                    f" violated by {rows} (`[skip_rules]` on the migration accepts that)"
                )
        return ""

    def _postponed(self, hints: Reader) -> list[Constraint]:
        """Return the rules that another cell validates, once it has rewritten its own rows."""
        postponed = []
        for cell in self._others:
            fence, _ = cell.fence(hints)
            if fence.done < cell.offline:
                postponed += affected_rules(cell, fence.done)
        return postponed

    async def _violators(self, rule: Constraint) -> str:
        """Validate a rule in batches. Describe the violating rows, or return "" if none exist."""

        async def step(status: Status) -> Status:
            CURRENT.get().unchecked = True  # an offline migration lets no other reader in
            CURRENT.get().row_limit = 0
            return await advance(rule, status, limits.VALIDATION_ROWS)

        status = self._violated.pop(rule, Status())
        while True:
            status = await self._app.run(self._cell.cell, True, partial(step, status))
            if status.done:
                break
            await yield_to_requests()
        if status.is_valid:
            return ""
        self._violated[rule] = status
        is_secret = any(table.rules.encrypted for table in rule.tables)
        return violations_text(rule, status, 0 if is_secret else limits.RULE_SHOWN_KEYS)
