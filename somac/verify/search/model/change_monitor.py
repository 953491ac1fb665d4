"""Records the violations that no stored row shows: those of a change, and a rejected job or timer.

A violation leaves a row in a scratch table. That makes it a property of the next state, so it is
searched for, minimized and replayed like any other.

A node checks every rule at commit, but the model must run as if the checks of plain rules were
absent. `ChangeMonitor` therefore leaves only the `[enforced]` rules in `Rules.at_commit`.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any

from somart.core.model.rule_spec import CHANGES
from somart.core.rules.condition import Condition
from somart.core.rules.incremental import Violation
from somart.core.rules.registry import Rules
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import Key, TableEntry
from somart.core.txn.transaction import CURRENT, Transaction, drive
from somart.core.values import text


class ChangeMonitor:
    """Checks the rules about changes in place of the runtime.

    The explorer runs all batches of an `each` in one transaction, so only it knows where each one
    ends.
    """

    def __init__(self, rules: Rules | None, scratch: TableHandle) -> None:
        self._scratch = scratch
        self.committed: dict[TableHandle, dict[Key, TableEntry | None]] = {}
        """The writes of the earlier batches of the running `each`."""
        checks = (*constraint.checks for constraint in rules.constraints) if rules else ()
        self.conditions = [
            check for check in checks if isinstance(check, Condition) and check.part.over == CHANGES
        ]
        if rules is not None:
            rules.check_only_enforced()
            rules.at_commit = [
                (rule, check) for rule, check in rules.at_commit if check not in self.conditions
            ]
            vars(rules).update(check=partial(self._check_enforced, rules.check))

    async def _check_enforced(
        self, check: Any, transaction: Transaction, changes: Any = None
    ) -> None:
        """Stand in for `Rules.check`. A `try` passes its `changes`, which any rule may reject."""
        await check(transaction, changes)
        if changes is not None:
            for condition in self.conditions:
                if condition.rule.enforced:
                    self._check_rows(condition, changes.get(condition.tables[0][0].table, ()))

    def check(self) -> None:
        """Check the writes since `committed` and add them to it. An enforced rule may raise."""
        writes = CURRENT.get().writes
        for condition in self.conditions:
            if (pending := writes.get(condition.tables[0][0].table)) is not None:
                self._check_rows(condition, pending.data)
        self.committed.update((table, dict(pending.data)) for table, pending in writes.items())

    def _check_rows(self, condition: Condition, keys: Iterable[Key]) -> None:
        """Check the changes of some rows. Raises Violation for an enforced rule."""
        source = condition.tables[0][0]
        rule = condition.rule
        for key in keys:
            earlier = self.committed.get(source.table)
            problem = drive(condition.change_problem(key, earlier), "a rule")
            if problem and rule.enforced:
                raise Violation(rule.kind, rule.title)
            if problem:
                row = f"{source.name}[{text(source.key(key))}]"
                self.record(rule.name, f"the rule {problem} for a change of {row}")

    def record(self, name: str, reason: str) -> None:
        """Make it a part of the next state that a rule was violated. The first reason stays."""
        if not self.violation(name):
            CURRENT.get().write(self._scratch, f"rule {name}", TableEntry(reason))

    def violation(self, name: str) -> str:
        """Return how a transaction that led to the current state has violated a rule, or ""."""
        record = CURRENT.get().get(self._scratch, f"rule {name}")
        return "" if record is None else str(record.value)
