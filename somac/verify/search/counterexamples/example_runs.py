"""Runs the example of a hint on the runtime, to see whether its call really breaks the rule."""

from collections.abc import Mapping
from contextlib import suppress
from random import Random
from typing import Any

from somart.core.context.call_context import SYSTEM, Identity, call_scope, fields_of
from somart.core.model.stored_types import TypeName, parse_type
from somart.core.storage.rows import TableEntry
from somart.core.txn.cell import Cell
from somart.core.txn.outcomes.error_responses import with_error_rollback
from somart.core.txn.transaction import CURRENT, drive
from somart.core.validation.mismatch import TypeMismatch
from somart.core.validation.request_type import request_value
from somart.core.values import Variant, text
from somart.samples.entry import ArgumentGenerator, IdentifierPool

from ...prover.results import ANY_VALUE, Example, ExampleRow, ExampleVariant
from ..model.actions import VIA
from ..model.program_state import State
from ..model.trace_runner import NodeModel

LAST_ID = 1_000_000
"""The last result of `next_id` before an example, whose rows have small ids."""
_UNTYPED = TypeName("Any")


class ExampleRunner:
    """Runs examples on a model node that checks all properties."""

    def __init__(self, model: NodeModel) -> None:
        self._model, self._world = model, model.world
        self._app = model.world.app
        self._generator = ArgumentGenerator(self._app.spec.types, IdentifierPool())

    def breaks(self, example: Example, rule: str) -> bool:
        """Return whether the state satisfies all rules, and the call then breaks this one."""
        state = self._state(example)
        if state is None or self._broken(state):
            return False
        callers = [self._caller(example.caller)]
        if example.is_job:  # It may have kept rights that its user no longer has.
            callers.append(SYSTEM)
        return any(self._call_breaks(example, state, x, rule) for x in callers)

    def _broken(self, state: State) -> list[str]:
        return [prop.name for prop, _ in self._model.decided(state) if not prop.is_goal]

    def _cell(self, name: str) -> Cell:
        return next(cell for cell in self._app.cells.values() if cell.soma_name == name)

    # --- The state --------------------------------------------------------------------------------

    def _state(self, example: Example) -> State | None:
        """Return the state with the example's rows, or None if a slot rejects one of them."""
        world = self._world
        states: list[State] = []

        def store() -> None:
            for row in example.rows:
                self._store(row)
            for table in self._app.counters.values():
                CURRENT.get().write(table, "next_id", TableEntry(LAST_ID))
            # The rows are no change that a rule could judge, so the transaction is abandoned.
            states.append(world.pending_state())
            raise _Abandoned

        world.load_state(frozenset())
        world.stubs.begin()
        world.run(store)
        return states[0] if states else None

    def _store(self, row: ExampleRow) -> None:
        cell = self._cell(row.cell)
        if declared := cell.soma_slots.get(row.table):
            value = self._filled(declared.declared.item, row.value)
            drive(getattr(cell, declared.attribute).set(row.key, value), "an example")
        for machine in cell.soma_bound:
            if machine.decl.name == row.table and isinstance(row.value, str):
                entry = TableEntry(machine.decl.stored(row.value))
                CURRENT.get().write(machine.table, text(row.key), entry)

    def _filled(self, declared: TypeName, given: Any) -> Any:
        """Return a value of a type that has the `given` parts, and any valid others."""
        types = self._app.spec.types
        if isinstance(given, ExampleVariant):
            variants = types.sums[given.type_name].variants
            variant = next(variant for variant in variants if variant.name == given.name)
            empty = Variant(given.type_name, given.name, () if variant.is_tuple else None)
            return empty.with_payload(self._fields(variant.fields, given.fields))
        item = declared.item if declared.args else _UNTYPED
        if isinstance(given, dict) and declared.name in types.records:
            return self._fields(types.records[declared.name].fields, given)
        if isinstance(given, dict):
            known = (name for name, value in given.items() if value not in (None, ANY_VALUE))
            return {name: self._filled(item, given[name]) for name in known}
        if isinstance(given, list):
            return [self._filled(item, value) for value in given]
        if given is not ANY_VALUE:
            with suppress(TypeMismatch):  # The prover does not know the format of a String.
                return self._app.codecs.of(declared.text).accept(given)
        return self._generator.draw(Random(0), declared.text)

    def _fields(self, fields: Any, given: Mapping[str, object]) -> dict[str, Any]:
        return {x.name: self._filled(x.declared, given.get(x.name, ANY_VALUE)) for x in fields}

    # --- The call ---------------------------------------------------------------------------------

    def _caller(self, given: object) -> Identity:
        if not isinstance(given, dict):
            return SYSTEM
        user, roles = given.get("user"), given.get("roles")
        if user is None:
            return Identity()
        name = user if isinstance(user, str) else self._model.actions.default_ids[0]
        known = [role for role in roles if isinstance(role, str)] if isinstance(roles, list) else []
        return Identity(name, known, self._world.claims_of(name))

    def _call_breaks(self, example: Example, state: State, caller: Identity, rule: str) -> bool:
        world, cell = self._world, self._cell(example.cell)
        info = cell.soma_handlers[example.handler]
        args = []
        types = info.types or [""] * len(info.params)
        for name, declared, given in zip(info.params, types, example.args, strict=True):
            if name in info.requests:
                args.append(
                    request_value(VIA, {"method": "POST", **fields_of(self._caller(given))})
                )
            else:
                args.append(self._filled(parse_type(declared) if declared else _UNTYPED, given))
        world.load_state(state)
        world.stubs.begin()
        world.rejecting_rules.clear()
        with call_scope(cell.soma_name, info.name, "", caller):
            result = world.run(with_error_rollback(info, getattr(cell, info.method)), args)
        return rule in world.rejecting_rules or rule in self._broken(result.state)


class _Abandoned(Exception):
    """Ends a transaction before its rules are checked."""
