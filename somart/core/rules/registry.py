"""All constraints of an app, and their part in its transactions."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from hashlib import sha256
from typing import Any, Protocol

from ..errors import BrokenRule
from ..model.rule_spec import (
    FOREIGN_KEY,
    INVARIANT,
    ONCE,
    RULE,
    RulePart,
    RuleRead,
    RuleSpec,
    StateRule,
    qualified_title,
)
from ..model.stored_types import TypeName
from ..model.workflow_spec import is_generated
from ..storage.interface import TableHandle
from ..storage.rows import Key
from ..txn.cell import Cell
from ..txn.host import Host
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.owner import SlotSpec
from ..txn.program import ProgramSpec, per_spec
from ..txn.slots.slot import Slot
from ..txn.transaction import Transaction, drive
from ..values.slot_keys import unescaped
from .cascades import Cascades
from .condition import Condition
from .constraint import Check, Constraint, Source
from .incremental import Changes, IncrementalCheck, Violation
from .proofs import unproved_rules
from .state_rules import StateCheck
from .status import Status, summaries
from .type_check import JobCheck, TypeCheck
from .unique_check import UniqueCheck
lazy from ..validation.codecs import Codecs
lazy from .assumptions import certified_assumptions, checks_of


class RuleHost(Host, Protocol):
    """An app, as its constraints see it."""

    schema_tables: list[TableHandle]

    @property
    def codecs(self) -> Codecs: ...


class Rules(LoopExtension):
    """The `constraints` of an app, with the `status` of their validation as far as it is known."""

    stage = Stage.CHECK

    def __init__(self, app: RuleHost) -> None:
        self._app = app
        self.sources = dict(*_sources(cell) for cell in app.cells.values())
        self.constraints: list[Constraint] = []
        self.status: dict[Constraint, Status] = {}
        self.at_commit: list[tuple[Constraint, Condition]] = []
        self._unenforced: list[tuple[Constraint, Condition]] = []
        self._unproved: set[Constraint] = set()
        """The rules that this node checks only because it lacks their proofs."""
        self.declared: dict[Constraint, RuleSpec] = {}
        self._named: dict[str, list[Constraint]] = {}
        """The rules and foreign keys, by each name that they can have in a certificate."""
        self.invariants: dict[TableHandle, list[tuple[Constraint, Condition]]] = {}
        """The parts of the invariants that apply to each slot."""
        self.unique: dict[Constraint, Sequence[str]] = {}
        """Each `unique`, with its fields."""
        self._shard_fields: dict[str, dict[str, Constraint]] = {}
        self.types: dict[Constraint, SlotSpec] = {}
        """The slots whose row types have constraints."""
        self._by_type: dict[TypeName, list[Constraint]] = {}
        self._cascades = Cascades()
        self._migrated = [
            ({decl.table for decl in _declarations(cell)}, cell.soma_migrations[-1].number)
            for cell in app.cells.values()
            if cell.soma_migrations
        ]
        """The tables of each cell that has migrations, with the number of the last."""
        for cell in app.cells.values():
            for rule in cell.soma_rules:
                self._add_rule(cell, rule)
            self._add_slots(cell)
        self._postpone_workflow_types()
        self._state_checks = dict(self._add_state_rule(StateRule(*x)) for x in app.spec.state_rules)
        if any(rule.kind == RULE for cell in app.cells.values() for rule in cell.soma_rules):
            self.add_assumptions(certified_assumptions(app.spec))

    # --- declarations -----------------------------------------------------------------------------

    def _add(
        self, title: str, meaning: object, checks: Sequence[Check], read: Iterable[Source]
    ) -> Constraint:
        tables = list(dict.fromkeys(source.table for source in read))
        names = [table.name for table in tables]
        # The conversions of a migration are not checked at commit.
        migrations = [number for own, number in self._migrated if not own.isdisjoint(names)]
        digest = sha256(ascii((meaning, names, migrations)).encode()).hexdigest()[:16]
        self.constraints.append(Constraint(title, f"rule {digest}", checks, tables))
        return self.constraints[-1]

    def _add_rule(self, cell: Cell, rule: RuleSpec) -> None:
        is_always_checked = rule.checked
        if (cell.soma_name, rule.name, "") in unproved_rules(self._app.spec):
            rule = rule._replace(checked=True)
        parts = [Condition(cell, rule, part, self.sources) for part in rule.parts]
        read = (source for part in parts for own in part.tables for source in own)
        # A status names rows by the positions of their checks and sources.
        layout = [[source.table.name for source in part.sources] for part in parts]
        # Nodes with and without a proof must take each other for the same version.
        constraint = self._add(rule.title, (rule.digest, is_always_checked, layout), parts, read)
        if rule.checked and not is_always_checked:
            self._unproved.add(constraint)
        constraint.enforced, self.declared[constraint] = rule.checked, rule
        if rule.kind != INVARIANT:
            for name in (rule.name, qualified_title(cell.soma_name, rule.name)):
                self._named.setdefault(name, []).append(constraint)
        for name in rule.slots:
            source = self.sources[name][0]
            assert source.slot is not None
            own = [(constraint, one) for one in parts if one.part.slot in ("", name)]
            self.invariants.setdefault(source.table, []).extend(own)
            source.slot.excuses[rule.name] = partial(_excuses_write, own)
        if rule.kind != INVARIANT:
            own = [(constraint, part) for part in parts]
            if rule.checked:
                self.at_commit += own
            if not rule.enforced:
                self._unenforced += own
        if rule.shard_field:
            fields = self._shard_fields.setdefault(constraint.tables[0].name, {})
            fields[rule.shard_field] = constraint
        if rule.kind == FOREIGN_KEY:
            child, parent = parts[0].tables
            self._cascades.add(child[0], parent[0], rule)

    def _add_state_rule(self, rule: StateRule) -> tuple[str, StateCheck]:
        machines = [*cell.soma_bound for cell in self._app.cells.values()]
        check = StateCheck(rule, machines)
        reads = tuple(RuleRead(source.table.name) for source in check.sources)
        spec = RuleSpec(RULE, rule.name, "", (RulePart("", reads),), enforced=False, checked=False)
        if rule.kind != ONCE:  # that is about changes, so stored entities cannot violate it
            constraint = self._add(spec.title, rule.name, [check], check.sources)
            constraint.enforced, self.declared[constraint] = False, spec
            self._named.setdefault(rule.name, []).append(constraint)
        return spec.title, check

    def _add_slots(self, cell: Cell) -> None:
        for decl in cell.soma_slots.values():
            sources = self.sources[decl.table]
            assert sources[0].slot is not None
            sources[0].slot.agrees_with = partial(self._agree, sources[0].table)
            for fields, unique in zip(decl.unique, sources[0].slot.unique, strict=True):
                title = f"unique({', '.join(fields)}) of '{decl.name}'"
                checks = [UniqueCheck(sources, unique)]
                self.unique[self._add(title, fields, checks, sources)] = fields
            if meaning := _constraints_in(self._app.spec, decl.declared.row):
                self.types[self.add_type(decl.table, decl.declared.row, meaning)] = decl

    def _agree(self, table: TableHandle, other: TableHandle) -> bool:
        """Return whether the stored rows of two tables satisfy the checked rules about both."""
        suspects = (constraint for constraint, _ in self.at_commit if constraint.is_suspect)
        return not any(table in x.tables and other in x.tables for x in suspects)

    def _postpone_workflow_types(self) -> None:
        """Validate the variables of workflows after the slots whose rows they may copy."""
        for constraint, decl in self.types.items():
            if is_generated(decl.name):
                sharing = (users for users in self._by_type.values() if constraint in users)
                others = dict.fromkeys(*users for users in sharing)
                constraint.needs = [x for x in others if not is_generated(self.types[x].name)]
                self.constraints.append(self.constraints.pop(self.constraints.index(constraint)))

    def add_type(self, table: str, row: TypeName, meaning: object = "") -> Constraint:
        """Add the constraint that the rows of a slot have a type."""
        sources = self.sources[table]
        check = TypeCheck(sources, self._app.codecs, row)
        constraint = self._add(f"type {row.text} of '{sources[0].name}'", meaning, [check], sources)
        for part in self._app.spec.types.reachable(row):
            if part.constraints:
                self._by_type.setdefault(part._replace(optional=False), []).append(constraint)
        self._app.codecs.is_suspect = self._may_be_violated
        return constraint

    def _may_be_violated(self, declared: TypeName) -> bool:
        users = self._by_type.get(declared._replace(optional=False), ())
        return any(constraint.is_suspect for constraint in users)

    def add_assumptions(self, proofs: Mapping[str, Any]) -> None:
        """Add what the proofs of rules assume about stored data, by the names of the rules."""
        for name, assumed in proofs.items():
            used = {*self._named.get(other, ()) for other in (*assumed["rules"], name)}
            rules = [constraint for constraint in self.constraints if constraint in used]
            own = [x for x in self._named.get(name, ()) if self.declared[x].kind == RULE]
            if own:
                # The rules come last: a row that breaks a lemma can break them until it is gone.
                checks = checks_of(self._app, self.sources, assumed)
                checks += [*one.checks for one in rules]
                read = [*check.sources for check in checks]
                read += [Source("", table) for one in rules for table in one.tables]
                # A proof takes every violation of a field constraint to be rejected. That is so
                # only once no row or job has an old one, which a handler could pass on.
                checks += [JobCheck(self._app)] if self.types else []
                meaning = assumed, [constraint.digest for constraint in (*rules, *self.types)]
                found = self._add(f'the proof of rule "{name}"', meaning, checks, read)
                found.enforced, found.proves = False, own[0].title
                found.needs = [one for x in found.tables for one, _ in self.invariants.get(x, ())]
                found.needs += self.types
                if assumed.get("unique"):
                    found.needs += [one for one in self.unique if one.tables[0] in found.tables]

    # --- transactions -----------------------------------------------------------------------------

    async def before_commit(self, transaction: Transaction) -> None:
        if not transaction.writes or transaction.unchecked:
            return
        await self.check(transaction)
        if transaction.only_enforced:
            return
        # These come second, because a request may rely on a rejection that keeps them too.
        try:
            await self._check(transaction, None, enforced=False)
        except Violation as violation:
            violation.broken_rule = BrokenRule(violation.title, is_bug=True)
            raise

    async def check(self, transaction: Transaction, changes: Changes | None = None) -> None:
        """Raise SomaError with status 409 if the writes so far violate an enforced rule.

        `changes` limits the check to some of the written keys, in their stored form.
        """
        await self._check(transaction, changes, enforced=True)

    async def _check(
        self, transaction: Transaction, changes: Changes | None, enforced: bool
    ) -> None:
        is_whole = changes is None and not transaction.only_enforced
        if changes is None:
            changes = {table: pending.data for table, pending in transaction.writes.items()}
        written = changes.keys()
        for constraint, condition in self.at_commit:
            if condition.rule.enforced == enforced and not written.isdisjoint(constraint.tables):
                # An operator may be repairing what this node does not know to be broken yet.
                status = self.status.get(constraint) if is_whole else None
                is_validated = status is not None and status.is_valid
                is_suspect = constraint.is_suspect
                if constraint in self._unproved:  # unchecked writes may have followed a validation
                    is_suspect, is_validated = True, False
                await IncrementalCheck(condition, changes, is_suspect, is_validated).run()

    def check_only_enforced(self) -> None:
        """Let commits violate the rules that are not `[enforced]`, as the verifier needs."""
        self.at_commit = [pair for pair in self.at_commit if pair[1].rule.enforced]

    async def check_unenforced(
        self, transaction: Transaction, override: str, changes: Changes | None = None
    ) -> None:
        """Check the other rules like `check`, for writes that are not the program's own.

        The error names the option `override`, which skips this check. Without `changes`, the
        transaction must write no more rows, because its commit does not repeat the check.
        """
        if changes is None:
            transaction.only_enforced = True
            changes = {table: pending.data for table, pending in transaction.writes.items()}
        advice = f" (to override: {override})"
        for constraint, condition in self._unenforced:
            if changes.keys().isdisjoint(constraint.tables):
                continue
            # Handlers may have violated the rule since it was validated, unless commits check it.
            is_kept = condition.periods is not None and condition.rule.checked
            is_suspect = constraint.is_suspect or not is_kept
            try:
                await IncrementalCheck(condition, changes, is_suspect).run()
            except Violation:
                raise Violation(condition.rule.kind, constraint.title, advice) from None
        for title, check in self._state_checks.items():
            if await check.rejects(changes):
                raise Violation(RULE, title, advice)

    def forget_unenforced(self, transaction: Transaction, skips_plain: bool = False) -> None:
        """Have what the commit does not check validated again, after an outside writer.

        If it `skips_plain`, the commit checks only the `[enforced]` rules.
        """
        skipped = [one for one, _ in self.at_commit if transaction.unchecked]
        if skips_plain:
            transaction.only_enforced = True
            skipped += (constraint for constraint, _ in self._unenforced)
        for constraint in (one for one in self.constraints if not one.enforced or one in skipped):
            transaction.write(self.table_of(constraint), constraint.digest, None)
            self.status.pop(constraint, None)

    def shard_fields(self, table: str) -> list[str]:
        """Return the fields that equal a table's shard key, once its stored rows are validated."""
        rules = self._shard_fields.get(table, {}).items()
        return [field for field, rule in rules if self.status.get(rule, Status()).is_valid]

    def table_of(self, constraint: Constraint) -> TableHandle:
        """Return the table of a constraint's status, which nodes share if they share its rows."""
        is_shared = all(
            one.strong or (one.remote and not one.merges_increments) for one in constraint.tables
        )
        return self._app.schema_tables[0 if is_shared else -1]

    def summaries(self) -> list[dict[str, Any]]:
        """Return the state of each constraint, for the dashboard."""
        return summaries({one: self.status.get(one, Status()) for one in self.constraints})


@per_spec
def _constraints_in(spec: ProgramSpec, row: TypeName) -> list[str]:
    return spec.types.constraints_in(row)


def _declarations(cell: Cell) -> list[Any]:
    return [*cell.soma_slots.values(), *cell.soma_machines.values()]


def _sources(cell: Cell) -> Iterator[tuple[str, list[Source]]]:
    """Yield each slot and machine by its stored name."""
    for decl in _declarations(cell):
        bound = getattr(cell, decl.attribute)
        found = [Source(decl.name, bound.table)]
        if isinstance(slot := getattr(bound, "local", bound), Slot):
            found = [Source(decl.name, table, slot) for table in (slot.table, slot.log)]
        yield decl.table, found


def _excuses_write(
    parts: Sequence[tuple[Constraint, Condition]], table: TableHandle, key: Key
) -> bool:
    """Return whether an invariant is false after a write only because of rows stored earlier."""
    if not any(one.is_suspect and part.has_stored_rows() for one, part in parts):
        return False
    try:
        for _, part in parts:
            check = IncrementalCheck(part, {table: [key]}, is_suspect=True)
            uses_key = part.is_per_row and not part.part.over
            if uses_key and table.log:
                return False
            drive(check.test([unescaped(key)]) if uses_key else check.run())
    except Violation:
        return False
    return True
