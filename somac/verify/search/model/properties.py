"""Properties of data and of multiple entities, expressed as predicates on a state.

A rule becomes a hidden handler. It is therefore
compiled like any other handler and reads the same data.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from inspect import isawaitable
from typing import Any

from somart.core.base.lazy_dataclass import Frozen
from somart.core.errors import FAILURES, as_soma_error
from somart.core.model.rule_spec import AT_MOST_ONE, ONCE, TOGETHER, StateRule
from somart.core.storage.interface import TableHandle
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT, drive
from somart.core.values import text
lazy from somart.core.txn.cell import Cell
lazy from somart.core.txn.machines.entity_state_machine import Machine

from ....frontend import nodes as n
from ....frontend.ast_walk import rewrite, walk
from ....frontend.base.spelling import nearest
from ....frontend.program import Program
from ....frontend.source import Span
from ....manifest import DATA_KEYS, Manifest
from ....properties.data_rules import (
    TRANSITION,
    id_is_only_a_key,
    manifest_line,
    named_states,
    possible_title,
    uses_id,
)
from ....resolve.code.call_syntax import literal_string
from ...model_checker.results.findings import PropertyKind
from .external_stubs import COMPARED
from .input_values import TEXTS
from .rule_memo import RuleMemo
lazy from .program_state import ModelWorld, State

RULE_COST = 5
"""The nominal microseconds that it takes to check a property for one id."""
Test = Callable[[Sequence[str]], str]
"""Returns why a property does not hold for some ids, or "" if it holds."""


class StateProperty(Frozen):
    """A property to check in every state.

    `find_violation` is called inside a transaction with the known ids. It returns why the property
    does not hold, or "" if it does. `is_goal` marks a reachability property, which must hold in
    some state. `definition_error` explains why the property is malformed or vacuous. `over_values`
    means that it also needs the stored values as ids. `memo` has its earlier results.
    """

    kind: PropertyKind
    name: str
    find_violation: Test
    location: Span | None = None
    is_goal: bool = False
    definition_error: str = ""
    rule: n.DataRule | None = None
    over_values: bool = False
    memo: RuleMemo | None = None


Decided = list[tuple[StateProperty, str]]
"""The properties that a state violates, or reaches if they are goals, with the reasons."""


def decided_by(
    world: ModelWorld, state: State, ids: Sequence[str], props: Sequence[StateProperty]
) -> Decided:
    """Return those of `props` that `state` decides. The current transaction must show it."""
    decided = []
    values = None
    for prop in props:
        if prop.memo is not None:
            if reason := prop.memo.result(state, prop.find_violation):
                decided.append((prop, reason))
            continue
        if prop.over_values and values is None:
            values = with_stored_values(world, state, ids)
        tested_ids = values if values and prop.over_values else ids
        world.meter.work += RULE_COST * len(tested_ids)
        world.stubs.compared.clear()
        reason = prop.find_violation(tested_ids)
        # The rule may have compared `_id` with computed strings, for which it must hold too.
        if not reason and (
            computed := [value for value in world.stubs.compared if value not in tested_ids]
        ):
            world.meter.work += RULE_COST * len(computed)
            reason = prop.find_violation(computed)
        # A goal is decided by a state in which it holds, and any other property by a violation.
        if bool(reason) is not prop.is_goal:
            decided.append((prop, reason))
    return decided


def with_stored_values(world: ModelWorld, state: State, ids: Sequence[str]) -> list[str]:
    """Return `ids` and the other strings that a rule may compare with `_id`."""
    scalars = (*world.scalars(number) for number in sorted(state))
    stored = (str(scalar) for scalar in scalars if isinstance(scalar, str | int))
    return list(dict.fromkeys((*ids, *TEXTS, *stored)))


def with_compared_values(program: Program) -> Program:
    """Return the program with rules that print the computed values which they compare with `_id`.

    A string such as "{row.floor}-{row.desk}" is stored nowhere, but the rule must hold for it.
    """

    def printed(side: n.Expr, other: n.Expr) -> n.Expr:
        if other != n.Name("_id") or isinstance(side, n.Name | n.Field):
            return side
        args = n.Str(COMPARED, (COMPARED,), span=side.span), rewrite(side, replace)
        return n.Binary("??", n.Call("print", args, span=side.span), side, span=side.span)

    def comparison(node: n.Node) -> n.Node:
        if not (isinstance(node, n.Binary) and node.op in ("==", "!=")):
            return node
        left, right = node.left, node.right
        return replace(node, left=printed(left, right), right=printed(right, left))

    def rule(node: n.Node) -> n.Node:
        is_searched = isinstance(node, n.DataRule) and not node.enforced
        return rewrite(node, comparison) if is_searched else node

    return program.with_cells(tuple(rewrite(cell, rule) for cell in program.cells))


class StateProperties:
    """All properties of a program and its manifest, bound to the running program."""

    def __init__(
        self,
        world: ModelWorld,
        rules: Mapping[str, n.DataRule],
        manifest: Manifest,
        unread: Callable[[n.DataRule], frozenset[str]],
    ) -> None:
        self._world = world
        self._unread = unread
        self._machines = [*cell.soma_bound for cell in world.app.cells.values()]
        self._wanted = manifest.verify
        self._source = manifest.source
        self.all: list[StateProperty] = [*self._rules(rules), *self._state_properties()]

    def _rules(self, rules: Mapping[str, n.DataRule]) -> Iterator[StateProperty]:
        """Yield a property for each rule, given by the name of its hidden handler."""
        for cell in self._world.app.cells.values():
            for name in cell.soma_handlers:
                if name in rules:
                    declared = cell.soma_find(name)
                    assert declared is not None
                    _, handler = declared
                    rule = rules[name]
                    error = self._unknown_status_error(rule, cell) or self._effect_error(rule)
                    yield StateProperty(
                        "rule",
                        rule.name,
                        self._test_of(rule, handler),
                        rule.span,
                        definition_error=error,
                        rule=rule,
                        over_values=not id_is_only_a_key(rule),
                        memo=(
                            None
                            if rule.of_changes or uses_id(rule)
                            else RuleMemo(self._world, self._unread(rule))
                        ),
                    )

    def _test_of(self, rule: n.DataRule, handler: Callable[[str], Any]) -> Test:
        """Return a rule's test. One about changes only looks up what the monitor has recorded."""
        monitor = self._world.change_monitor
        if rule.of_changes:
            return lambda _: monitor.violation(rule.name)
        test = rule_test(handler, uses_id(rule))
        if rule.enforced:
            return lambda ids: monitor.violation(rule.name) or test(ids)
        return test

    def _effect_error(self, rule: n.DataRule) -> str:
        """Return an error message for a rule about changes that the evaluator has left out."""
        known = (condition.rule.name for condition in self._world.change_monitor.conditions)
        return "a rule may not have effects" if rule.of_changes and rule.name not in known else ""

    def _unknown_status_error(self, rule: n.DataRule, cell: Cell) -> str:
        """Return an error message if a rule compares `get_status` with an impossible state."""
        machines = (cell.soma_bound or self._world.app.only_machine)[:1]
        if not machines:
            return ""
        for state in compared_statuses(rule):
            if state not in machines[0].decl.states:
                return self._unknown_state_error(state) or (
                    f"`get_status` reads state machine '{machines[0].decl.name}', which has no"
                    f" state '{state}'; use `together` to relate several machines"
                )
        return ""

    def _state_properties(self) -> Iterator[StateProperty]:
        """Yield the properties of state machines that `[verify]` in soma.toml declares."""
        names = {machine.decl.name for machine in self._machines}
        wanted = {key: self._wanted.get(key) for key in DATA_KEYS - names}
        together = wanted.get("together") or {}
        if not isinstance(together, Mapping) or not all(map(named_states, together.values())):
            definition_error = (
                'write `together = { shipped = "paid" }`, or a list of states for "paid"'
            )
            yield self._make_property("together", "together", lambda _: "", definition_error)
            together = {}
        for state, others in together.items():
            also = named_states(others)
            title = StateRule(TOGETHER, state, also).name
            test = self._coexistence_test(state, also)
            yield self._make_property(
                "together", title, test, self._unknown_state_error(state, *also)
            )
        for state in wanted.get("at_most_one") or ():
            title = StateRule(AT_MOST_ONE, state).name
            yield self._make_property(
                "at_most_one", title, self._uniqueness_test(state), self._unknown_state_error(state)
            )
        for edge in wanted.get("once") or ():
            yield self._once_property(edge)
        for state in wanted.get("possible") or ():
            title = possible_title(state)
            yield self._make_property(
                "possible", title, self._reachability_test(state), self._unknown_state_error(state)
            )

    def _make_property(
        self, kind: PropertyKind, title: str, test: Test, definition_error: str
    ) -> StateProperty:
        """Return a property that the key `kind` of `[verify]` in soma.toml declares."""
        location = manifest_line("verify", kind, self._source)
        return StateProperty(
            kind, title, test, location, kind == "possible", definition_error=definition_error
        )

    def _machines_with(self, state: str) -> list[Machine]:
        return [machine for machine in self._machines if state in machine.decl.states]

    def _unknown_state_error(self, *states: str) -> str:
        """Return an error message for the first of `states` that no machine has, or ""."""
        for state in states:
            if not self._machines_with(state):
                near = nearest(state, [*machine.decl.states for machine in self._machines])
                hint = f" (did you mean '{near}'?)" if near else ""
                return f"no machine has the state '{state}'{hint}"
        return ""

    def _coexistence_test(self, state: str, others: Sequence[str]) -> Test:
        """Return the test that an entity in `state` is in one of `others` in their machines."""
        machines = self._machines_with(state)
        partners = list(dict.fromkeys(*self._machines_with(other) for other in others))

        def find_violation(ids: Sequence[str]) -> str:
            for entity in ids:
                if all(machine.status(entity) != state for machine in machines):
                    continue
                for partner in partners:
                    if (status := partner.status(entity)) not in others:
                        return f"{entity} is '{state}', and its {partner.decl.name} is '{status}'"
            return ""

        return find_violation

    def _uniqueness_test(self, state: str) -> Test:
        """Return the test that at most one entity is in `state`."""
        machines = self._machines_with(state)

        def find_violation(ids: Sequence[str]) -> str:
            for machine in machines:
                if state == machine.decl.initial:
                    return f"every {machine.decl.name} is '{state}'"
                in_state = [entity for entity in ids if machine.status(entity) == state]
                if len(in_state) > 1:
                    return f"{in_state[0]} and {in_state[1]} are '{state}'"
            return ""

        return find_violation

    def _once_property(self, edge: str) -> StateProperty:
        """Return the property that no entity takes the transition `edge` twice."""
        match = TRANSITION.fullmatch(edge)
        source, target = match.groups() if match else ("*", edge)
        title = StateRule(ONCE, target, (source,)).name if match else f"{edge} once"
        taken = self._world.taken
        machines = [
            machine
            for machine in self._machines
            for transition in machine.decl.arrows
            if transition.target == target and (transition.source in (source, "*") or source == "*")
        ]
        for machine in dict.fromkeys(machines):
            count_transitions(machine, source, target, taken)

        def find_violation(_: Sequence[str]) -> str:
            twice = CURRENT.get().get(taken, f"{source} -> {target}")
            return "" if twice is None else f"{twice.value} enters '{target}' twice"

        definition_error = self._unknown_state_error(
            *(state for state in (source, target) if state != "*")
        )
        if match is None:
            definition_error = f"'{edge}' is not a valid transition: expected \"from -> to\""
        elif not (definition_error or machines):
            definition_error = f"no machine has the transition {source} -> {target}"
        return self._make_property("once", title, find_violation, definition_error)

    def _reachability_test(self, state: str) -> Test:
        """Return the test that some entity is in `state`."""
        machines = self._machines_with(state)

        def find_violation(ids: Sequence[str]) -> str:
            is_reached = any(
                machine.status(entity) == state for machine in machines for entity in ids
            )
            return "" if is_reached else "not yet"

        return find_violation


def count_transitions(machine: Machine, source: str, target: str, taken: TableHandle) -> None:
    """Instrument `machine` to record in `taken` which entities take `source -> target`.

    An entity that takes it again is recorded under the transition's own key. Every transition
    counts, including several in one call, and `try` rolls the record back with the transition.
    """
    at_once = machine.transition
    waiting = machine.transition_async
    edge = f"{source} -> {target}"

    def noted(moved: dict[str, Any]) -> dict[str, Any]:
        if moved["to"] == target and source in (moved["from"], "*"):
            transaction = CURRENT.get()
            key = f"{machine.table.name} {edge} {moved['id']}"
            if transaction.get(taken, key) is not None:
                transaction.write(taken, edge, TableEntry(moved["id"]))
            transaction.write(taken, key, TableEntry(True))
        return moved

    def transition(instance: Any, to: Any) -> dict[str, Any]:
        return noted(at_once(instance, to))

    async def transition_async(instance: Any, to: Any) -> dict[str, Any]:
        return noted(await waiting(instance, to))

    vars(machine).update(transition=transition, transition_async=transition_async)


def compared_statuses(rule: n.DataRule) -> Iterator[str]:
    """Yield the string literals that a rule compares `get_status` with."""
    for node in walk(rule.value):
        match node:
            case n.Binary("==" | "!=", n.Call("get_status", _), n.Str() as state) | n.Binary(
                "==" | "!=", n.Str() as state, n.Call("get_status", _)
            ):
                yield from filter(None, [literal_string(state)])


def rule_test(rule: Callable[[str], Any], per_entity: bool) -> Test:
    """Return the test that calls a rule's handler: for each id if `per_entity`, or else once."""

    def find_violation(ids: Sequence[str]) -> str:
        entities = ids if per_entity else ("",)
        for entity in entities:
            try:
                holds = rule(entity)
                if isawaitable(holds):
                    holds = drive(holds, "a rule")
            except FAILURES as error:
                return f"the rule raises an error{_entity_suffix(entity)}: {as_soma_error(error)}"
            if holds is False:
                return f"the rule is false{_entity_suffix(entity)}"
            if holds is not True:
                value = "()" if holds is None else text(holds)
                return f"the rule must return a Bool, but returns {value}{_entity_suffix(entity)}"
        return ""

    return find_violation


def _entity_suffix(entity: str) -> str:
    return f" for {entity}" if entity else ""
