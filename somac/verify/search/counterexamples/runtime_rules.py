"""Evaluates a property on ordinary nodes, with the checks that validate their stored data."""

from collections.abc import Sequence

from somart.core.executor.app import App
from somart.core.jobs.transactions import transact
from somart.core.model.rule_spec import AT_MOST_ONE, CHANGES, ONCE, StateRule
from somart.core.model.slot_properties import SlotRules
from somart.core.rules.condition import Condition
from somart.core.rules.constraint import Check
from somart.core.rules.state_rules import StateCheck
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import TableEntry
from somart.core.txn.loop_extension import LoopExtension, Stage
from somart.core.txn.transaction import CURRENT, Transaction
from somart.core.values.slot_keys import escaped

from ....properties.data_rules import uses_id
from ..model.properties import StateProperty, count_transitions, rule_test


class _ChangeObserver(LoopExtension):
    """Notes whether a transaction that the enforced rules accept violates a rule about changes."""

    stage = Stage.WAKE

    def __init__(self, conditions: Sequence[Condition]) -> None:
        self._conditions = conditions
        self.has_violation = False

    async def before_commit(self, transaction: Transaction) -> None:
        for condition in self._conditions:
            pending = transaction.writes.get(condition.tables[0][0].table)
            if pending:
                for key in [*pending.data]:
                    self.has_violation |= bool(await condition.change_problem(key))


class RuntimeRule:
    """One property. `handler` evaluates a rule for which the compiled program has no check."""

    def __init__(self, prop: StateProperty, handler: str = "") -> None:
        self._prop = prop
        self._handler = handler
        self._observers: list[_ChangeObserver] = []

    def watch(self, app: App) -> None:
        """Observe the transactions of an app that has not started yet."""
        conditions = (check for check in self._checks(app) if isinstance(check, Condition))
        if of_changes := [check for check in conditions if check.part.over == CHANGES]:
            self._observers.append(app.loop.attach(_ChangeObserver(of_changes)))
        if once := self._once(app):
            for machine in (*cell.soma_bound for cell in app.cells.values()):
                if once.state in machine.decl.states:
                    count_transitions(machine, once.others[0], once.state, _taken(app))

    def _checks(self, app: App) -> list[Check]:
        """Return the runtime's checks for the property, which are none unless it knows the rule."""
        declared = app.rules.declared.items() if app.rules else ()
        return [*rule.checks for rule, spec in declared if spec.name == self._prop.name]

    def _once(self, app: App) -> StateRule | None:
        """Return the property as a `once` rule, or None if it is of another kind."""
        rules = (StateRule(*fields) for fields in app.spec.state_rules if fields[0] == ONCE)
        return next((rule for rule in rules if rule.name == self._prop.name), None)

    async def is_violated(self, app: App, ids: Sequence[str]) -> bool:
        """Return whether a node's data violates the property, also for `ids` that have no rows."""
        if any(observer.has_violation for observer in self._observers):
            return True
        return bool(await transact(app, app.top_level[0], lambda: self._problem(app, ids)))

    async def _problem(self, app: App, ids: Sequence[str]) -> bool:
        """Return whether the data of the current transaction violates the property."""
        if once := self._once(app):
            return CURRENT.get().get(_taken(app), f"{once.others[0]} -> {once.state}") is not None
        if self._handler and self._prop.rule:
            handlers = filter(None, (cell.soma_find(self._handler) for cell in app.cells.values()))
            per_entity = uses_id(self._prop.rule)
            return any(rule_test(handler, per_entity)(ids) for _, handler in handlers)
        return any([await _has_problem(check, ids) for check in self._checks(app)])


def _taken(app: App) -> TableHandle:
    """Return the table in which `count_transitions` records the transitions of a node."""
    return app.engine.table("#taken", SlotRules(persistent=app.persistent))


async def _has_problem(check: Check, ids: Sequence[str]) -> bool:
    """Return whether a check fails for the data as a whole, a stored row, or one of `ids`."""
    rows = [(source, *row) for source in check.sources for row in CURRENT.get().scan(source.table)]
    problems = [await check.overall_problem(), *[await check.problem(*row) for row in rows]]
    if isinstance(check, Condition) and not check.is_per_row:
        problems += [await check.evaluate(entity) for entity in ids]
    elif isinstance(check, StateCheck):  # An entity without a row is in the initial state.
        for source in check.sources:
            problems += [
                await check.problem(source, escaped(entity), TableEntry(None)) for entity in ids
            ]
        if check.rule.kind == AT_MOST_ONE and check.has_initial_state:
            return True
    return any(problems)
