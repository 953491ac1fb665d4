"""Validates the rules whose data a migration changes, on the rows as the program sees them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from ..base import limits
from ..model.rule_spec import INVARIANT, RuleRead
from ..storage.hints import hinted, yield_to_requests
from ..storage.interface import Reader
from ..txn.host import Host
from ..txn.transaction import CURRENT
from .cell_migrations import CellMigrations

if TYPE_CHECKING:
    from ..rules.constraint import Constraint
    from ..rules.registry import Rules
    from ..rules.status import Status


def affected_rules(cell: CellMigrations, done: int) -> list[Constraint]:
    """Return the rules and foreign keys that read what the migrations after `done` change."""
    rules: Rules | None = cast("Any", cell.cell.app).rules
    changes = list(_changes(cell, done))

    def is_changed(read: RuleRead) -> bool:
        used = None if read.uses is None else {*read.uses, read.field} - {""}
        return any(
            read.table == table and (kept is None or used is None or not used <= kept)
            for table, kept in changes
        )

    return [
        constraint
        for constraint, rule in (rules.declared.items() if rules else ())
        if rule.kind != INVARIANT
        and any(is_changed(read) for part in rule.parts for read in part.reads)
    ]


def _changes(cell: CellMigrations, done: int) -> Iterator[tuple[str, set[str] | None]]:
    """Yield each changed table with the fields that it keeps, or None if its keys may change."""
    slots = {decl.name: decl.table for decl in cell.cell.soma_slots.values()}
    machines = {machine.decl.name: machine.decl.table for machine in cell.cell.soma_bound}
    for migration in cell.migrations.values():
        if migration.number <= done or migration.skip_rules:
            continue
        for step in (*migration.conversions, *migration.rewrites):
            table = (machines if step.kind in ("state", "runs") else slots).get(step.target)
            is_in_place = step.source == step.target and step.kind not in ("keys", "state")
            if table and step.kind != "jobs":
                yield table, set(step.keeps) if is_in_place else None


class RuleCheck:
    """The validation of the rules for one of the `cells`. A repeat starts at the violators."""

    def __init__(self, app: Host, cell: CellMigrations, cells: Sequence[CellMigrations]) -> None:
        self._cell, self._app = cell, app
        self._others = [other for other in cells if other is not cell and other.offline]
        self._violated: dict[Constraint, Status] = {}

    async def objection(self, number: int, done: int) -> str:
        """Return why migration `number` must stop, given those after `done`, or ""."""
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
        return [
            rule
            for cell in self._others
            if (done := cell.fence(hints)[0].done) < cell.offline
            for rule in affected_rules(cell, done)
        ]

    async def _violators(self, rule: Constraint) -> str:
        from ..rules.status import Status, advance, violations_text

        async def step(status: Status) -> Status:
            CURRENT.get().unchecked = True  # an offline migration lets no other reader in
            CURRENT.get().row_limit = 0
            return await advance(rule, status, limits.VALIDATION_ROWS)

        status = self._violated.pop(rule, Status())
        while not (
            status := await self._app.run(self._cell.cell, True, partial(step, status))
        ).done:
            await yield_to_requests()
        if status.is_valid:
            return ""
        self._violated[rule] = status
        is_secret = any(table.rules.encrypted for table in rule.tables)
        return violations_text(rule, status, 0 if is_secret else limits.RULE_SHOWN_KEYS)
