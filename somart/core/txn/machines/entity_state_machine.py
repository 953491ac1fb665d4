"""State machines, whose entities change state only through declared transitions."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, cast, overload

from ...base.log_escaping import printable
from ...context.call_context import CallContext
from ...errors import illegal_transition, invalid_value, type_error
from ...model.program_spec import Prop, TimerInfo, TransitionSpec
from ...model.slot_properties import SlotRules
from ...model.timeout_identity import keyed_timeouts
from ...model.workflow_spec import is_generated
from ...ops import rejected
from ...storage.entities import Entities, MachineLayout
from ...storage.indexes import index_of
from ...storage.interface import Reader, TableHandle
from ...storage.rows import TableEntry, is_reserved_key
from ...values import Value, operand_type_name, text
from ...values.slot_keys import AFTER_ESCAPED, ESCAPE, escaped, locate
from ..outbox.run_host import MachineRuns
from ..outcomes.caught_failures import result_of, unless_failed
from ..owner import Owner, RowGuard, TiedStates
from ..transaction import CURRENT, Transaction, fetched
from .arrivals import BY_ARRIVAL, arrival_key
lazy from .renamed_states import RenamedEntities

SINCE = ".#since"
"""The name suffix of the tables that record when entities entered their states."""

_NOBODY = CallContext("", "")


class Machine:
    """A state machine of a cell, bound to the table of its entities' states."""

    def __init__(self, decl: MachineDecl, cell: Owner) -> None:
        self.decl = decl
        self.cell = cell
        engine = cell.app.engine
        rules = SlotRules(persistent=True)
        name = decl.table
        self.table = engine.table(name, rules)
        self._timed = timed_states(type(cell), decl)
        self.since = engine.table(name + SINCE, rules) if self._timed else None
        """When entities entered states that have a state timeout (`jobs/state_timeouts.py`)."""
        if self.since is not None:
            engine.index(self.since, [index_of(BY_ARRIVAL)])
        self.home = home = _entity_table(cell)
        """The table of the slot that holds the entities, if there is one."""
        history = cell.app.spec.manifest.history
        states = tuple(map(decl.stored, decl.states))
        final = frozenset(map(decl.stored, decl.final))
        layout = MachineLayout(cell.soma_path, states[0], states, final, home, history)
        self.entities = engine.entities(self.table, layout)
        if decl.stored_states:
            self.entities = cast("Entities", RenamedEntities(self.entities, decl.stored_states))
        self._limit = _max_instances(decl.props)
        self.policy: RowGuard | None = None
        self.rows: TiedStates | None = None
        self.workflow: MachineRuns | None = None

    def stored_key(self, reader: Reader | Transaction, entity: str) -> str:
        """Return the key of an entity's state and history.

        Unlike a slot's row, a hidden entity is never moved, because its history could not follow.
        """
        if not ESCAPE <= entity < AFTER_ESCAPED:
            return entity
        if not is_reserved_key(entity):
            return escaped(entity)
        return locate(entity, partial(reader.get, self.table))

    def status(self, instance: Value) -> str:
        """Return an entity's current state, which is the initial state if it is unknown."""
        transaction, name = CURRENT.get(), text(instance)
        transaction.entity = name
        if self.policy is not None and self.policy.hides_entity(name):
            return self.decl.initial
        state = transaction.get(self.table, self.stored_key(transaction, name))
        if self.rows is not None and state is not None and self.rows.has_expired(self, name):
            return self.decl.initial
        return self.decl.state_of(state)

    def targets(self, instance: Value) -> list[Value]:
        """Return the valid targets from the entity's current state, in declaration order."""
        return self._targets(self.status(instance))

    def transition(self, instance: Value, to: Value) -> dict[str, Value]:
        """Transition an entity. Raises SomaError if undeclared or if the guard rejects it."""
        names, transition = self._begin(instance, to)
        if transition.guard is not None:
            self._check_guard(names, unless_failed(getattr(self.cell, transition.guard)(**names)))
        return self._end(names, transition)

    async def transition_async(self, instance: Value, to: Value) -> dict[str, Value]:
        """Transition an entity like `transition`, for guards or effects that may suspend."""
        names, transition = await fetched(self._begin, instance, to)
        if transition.guard is not None:
            allowed = await fetched(partial(getattr(self.cell, transition.guard), **names))
            self._check_guard(names, await result_of(allowed))
        await fetched(self._store, names)
        if transition.effect is not None:
            await result_of(getattr(self.cell, transition.effect)(**names))
        return _transition_result(names)

    def place(self, instance: Value, state: str) -> None:
        """Put an entity into a state without a guard or an effect. Raises SomaError."""
        if state not in self.decl.states:
            states = ", ".join(self.decl.states)
            raise invalid_value(f"'{state}' is not a state of '{self.decl.name}' ({states})")
        self._store({"_from": self.status(instance), "_to": state, "_id": text(instance)})

    def forget(self, instance: Value) -> bool:
        """Delete an entity's state, history and timeouts. Return whether it had a state."""
        transaction, name = CURRENT.get(), text(instance)
        is_running = self.workflow is not None and self.workflow.is_running(name)
        if not (is_running or transaction.get(self.table, self.stored_key(transaction, name))):
            return False
        if self.policy is not None and not self.policy.may_forget(name):
            return False
        if is_running:
            raise rejected(409, f"the run of '{self.decl.name}' has not ended")
        self.discard(name)
        return True

    def discard(self, name: str, by_cascade: bool = False) -> None:
        """Delete an entity like `forget`, whoever the caller is."""
        transaction = CURRENT.get()
        transaction.rows_read -= 1  # the handler has only written a row, as its bound says
        if transaction.get(self.table, key := self.stored_key(transaction, name)) is not None:
            if self.workflow is not None:
                self.workflow.forget(name)
            self.entities.forget(transaction, key)
            transaction.erase(self.table, [key], by_cascade)
            if self.since is not None:
                transaction.erase(self.since, [arrival_key(name)], by_cascade)

    def discard_expired(self, name: str) -> None:
        """Delete the entity of an expired row, whose history its successor must not continue."""
        if self.rows is not None and self.rows.has_expired(self, name):
            self.discard(name)

    def _begin(self, instance: Value, to: Value) -> tuple[dict[str, str], TransitionSpec]:
        current, target = self.status(instance), text(to)
        for transition in self.decl.arrows:
            if transition.target == target and transition.source in (current, "*"):
                return {"_from": current, "_to": target, "_id": text(instance)}, transition
        if self.rows and self.workflow and current == self.decl.initial:
            # An operator has deleted the row of a run that is still compensating.
            names = {"_from": current, "_to": target, "_id": text(instance)}
            if self.workflow.is_running(names["_id"]):
                return names, TransitionSpec(current, target)
        listed = ", ".join(map(str, self._targets(current)))
        raise illegal_transition(
            f"invalid transition: {current} → {printable(target)}. "
            f"Current state: '{current}'. Valid targets: [{listed}]"
        )

    def _check_guard(self, names: dict[str, str], allowed: Value) -> None:
        """Raise SomaError unless the guard returned true and did not change the entity's state."""
        if allowed is True:
            current = self.status(names["_id"])
            if current == names["_from"]:
                return
            raise illegal_transition(
                f"guard failed for transition {names['_from']} → {names['_to']}:"
                f" it has moved '{names['_id']}' to '{current}'"
            )
        if allowed is False:
            raise illegal_transition(
                f"guard failed for transition {names['_from']} → {names['_to']}: condition is false"
            )
        raise type_error(f"guard must return Bool, got {operand_type_name(allowed)}")

    def _end(self, names: dict[str, str], transition: TransitionSpec) -> dict[str, Value]:
        self._store(names)
        if transition.effect is not None:
            unless_failed(getattr(self.cell, transition.effect)(**names))
        return _transition_result(names)

    def _store(self, names: dict[str, str]) -> None:
        transaction, instance = CURRENT.get(), names["_id"]
        if self.policy is not None:
            self.policy.check_transition(instance)
        if self.rows is not None:
            self.discard_expired(instance)
        key = self.stored_key(transaction, instance)
        if self._limit is not None and transaction.get(self.table, key) is None:
            limit = f"max_instances({self._limit}) of state machine '{self.decl.name}'"
            if is_reserved_key(key):  # the store would not count it
                raise invalid_value(f"{limit} allows no id that begins with __")
            if transaction.count(self.table) >= self._limit:
                raise illegal_transition(f'{limit} reached: transition("{instance}") refused')
        app, cause = self.cell.app, transaction.cause or _NOBODY
        move = key, self.decl.stored(names["_to"]), app.engine.clock(), cause, app.node
        transaction.write(self.table, key, self.entities.entry(transaction, move))
        if names["_to"] in self._timed:
            self.arrived(instance, names["_to"])
        elif self.since is not None and names["_from"] in self._timed:
            transaction.write(self.since, arrival_key(instance), None)

    def arrived(self, instance: str, state: str) -> None:
        """Record that an entity entered `state` now, which starts its state timeouts."""
        assert self.since is not None
        now = self.cell.app.engine.clock()
        stay = {"state": self.decl.stored(state), "since": now, "runs": {}}
        CURRENT.get().write(self.since, arrival_key(instance), TableEntry(stay))

    def _targets(self, current: str) -> list[Value]:
        return [
            transition.target
            for transition in self.decl.arrows
            if transition.source in (current, "*")
        ]


def _entity_table(cell: Owner) -> TableHandle | None:
    """Return the table of the slot that most likely holds the cell's entities.

    That is the cell's shard, else its first Map of records, else its first Map.
    """
    scale = cell.soma_scale
    found = [slot for slot in cell.soma_slots.values() if slot.type_text.startswith("Map")]
    plain = ("Int>", "Float>", "String>", "Bool>")
    found.sort(key=lambda slot: slot.type_text.endswith(plain))
    found.sort(key=lambda slot: is_generated(slot.name))
    if scale is not None and scale.shard:
        found.sort(key=lambda slot: slot.name != scale.shard)
    if not found:
        return None
    table: TableHandle = getattr(cell, found[0].attribute).table
    return table


def timed_states(cell: type[Owner], decl: MachineDecl) -> frozenset[str]:
    """Return the states of a machine for which its cell has a state timeout."""
    return frozenset(info.state for info in cell.soma_timers if info.state in decl.states)


def timeouts_of(cell: type[Owner], decl: MachineDecl, state: str) -> dict[str, TimerInfo]:
    """Return the timeouts of a state by their stored keys."""
    own = (info for info in cell.soma_timers if info.state == state)
    return keyed_timeouts(cell.soma_path, decl.stored(state), own)


def _transition_result(names: dict[str, str]) -> dict[str, Value]:
    return {"id": names["_id"], "from": names["_from"], "to": names["_to"]}


def _max_instances(props: Sequence[Prop]) -> int | None:
    for prop in props:
        if prop.name == "max_instances" and prop.args:
            return int(prop.args[0])
    return None


class MachineDecl:
    """A descriptor that declares a state machine. On a cell instance, it yields the `Machine`."""

    def __init__(
        self,
        name: str,
        initial: str,
        transitions: Sequence[TransitionSpec] = (),
        props: Sequence[Prop] = (),
        shared: bool = False,
        table: str = "",
        stored_states: Mapping[str, str] | None = None,
        awaited: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        self.name = name
        self.initial = initial
        self.arrows = tuple(transitions)
        self.props = tuple(props)
        self.shared = shared
        self.awaited = dict(awaited or {})
        """The jobs that handlers enqueue on entering a state, in order to leave it."""
        self.table = table
        """The stored name; see `SlotDecl.table`."""
        self.stored_states = dict(stored_states or {})
        """The stored names of the renamed states."""
        self._current = {old: new for new, old in self.stored_states.items()}
        self.attribute = name
        named = (
            state for transition in self.arrows for state in (transition.source, transition.target)
        )
        self.states = tuple(dict.fromkeys((initial, *(s for s in named if s != "*"))))
        left = {transition.source for transition in self.arrows}
        self.final = frozenset(s for s in self.states if s not in left)
        """The states with no outgoing transition, ignoring `*` transitions."""

    @property
    def followed_slot(self) -> str:
        """The slot in its `rows(…)`, whose keys are the ids of its entities, or ""."""
        return next((str(prop.args[0]) for prop in self.props if prop.name == "rows"), "")

    def stored(self, state: str) -> str:
        """Return the name under which a state is stored."""
        return self.stored_states.get(state, state)

    def state_of(self, entry: TableEntry | None) -> str:
        """Return the state of an entity, given its row."""
        if entry is None:
            return self.initial
        return self._current.get(entry.value) or str(entry.value)

    def __set_name__(self, owner: type[Owner], attribute: str) -> None:
        self.attribute = attribute

    @overload
    def __get__(self, cell: None, owner: type[Owner]) -> MachineDecl: ...

    @overload
    def __get__(self, cell: Owner, owner: type[Owner]) -> Machine: ...

    def __get__(self, cell: Owner | None, owner: type[Owner]) -> Any:
        if cell is None:
            return self
        bound = cell.__dict__[self.attribute] = Machine(self, cell)
        return bound
