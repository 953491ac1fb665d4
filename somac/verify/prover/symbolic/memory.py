"""Operations on slots, state machines and jobs. They follow `somart/core/txn`."""

from collections.abc import Callable, Iterator
from functools import partial

from somart.core.model.stored_types import parse_type
from somart.core.model.workflow_spec import WorkflowSpec

from ....frontend import nodes as n
from ....frontend.catalogue.slot_operations import HISTORY, OPERATIONS
from ....frontend.declarations.foreign_keys import (
    KEY,
    SET_NULL,
    ForeignKey,
    cascades_from,
    foreign_keys,
)
from ....frontend.declarations.row_rules import Change
from ....frontend.program import sections, slots_of
from ....frontend.syntax.printer import type_text
from ....resolve.annotations.unique_fields import field_path, unique_fields
from ....resolve.code.bodies import Body
from ....resolve.code.name_resolution import FoundSlot
from ....resolve.data_flow.fresh_keys import inserting_handlers
from ....resolve.stored.stored_names import stored_names
from ..memory_model import values as v
from ..memory_model.state import BEFORE, ORIGIN, State
from ..memory_model.tables import Table, states_of
from ..memory_model.type_paths import row_type
from ..memory_model.values import BOOL, NOTHING, NULL, STRING, UNIT, Value, choice
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from .conversions import as_declared, is_static
from .declared_types import argument, checked, within_bounds
from .evaluator import Evaluator
from .execution import Execution, Gap, Unmodelled, stored_row
from .input_checks import is_uuid
from .keys import is_valid, stored_key, visible_key
from .operators import is_json, parsed


def status(run: Execution, table: Table, key: Term) -> Term:
    """Return the state of an entity."""
    return t.ite(run.has(table, key), run.row(table, key).atom, t.string(table.states[0]))


def counter(run: Execution, table: Table, key: Term) -> Term:
    """Return the number in a row of a table that counts."""
    return t.ite(run.has(table, key), run.row(table, key).number, t.ZERO)


class Memory:
    """The slots, state machines and jobs that one interpreter sees."""

    def __init__(self, code: Evaluator) -> None:
        self._code = code
        self._run = code.run
        self._context = code.context
        self._tables = code.context.tables
        self._old: n.Node | None = None
        self._changed: Term | None = None

    # --- Slots ------------------------------------------------------------------------------------

    def operation(self, found: FoundSlot, node: n.Method | n.Field) -> Value:
        """Evaluate `slot.name(args)`."""
        slot, operation = found[1], OPERATIONS.get(node.name)
        written = node.args if isinstance(node, n.Method) else ()
        if operation is None or not operation.arguments <= len(written) <= operation.most_arguments:
            raise Unmodelled(f"this use of `{slot.name}.{node.name}`", node)
        args = [self._code.value(arg) for arg in written]
        table, log = self._tables.of("slot", slot), self._tables.of("log", slot)
        self._expire(table, log)
        is_keyed = args and operation.name != "append"
        key = stored_key(self._code, slot, table, args[0], written[0]) if is_keyed else t.EMPTY
        match operation.name:
            case "get" if node is self._old:
                state, self._run.now.state = self._run.now.state, _origin(table)
                row, self._run.now.state = self._get(slot, table, key), state
                return row
            case "get":
                return self._get(slot, table, key)
            case "has":
                return self._has(table, key)
            case name if name == HISTORY:
                if written[1:]:
                    self._run.may_fail(TRUE, Gap("the limit of `history`", node.span))
                return self._history(table, node)
            case "len":
                return v.of_int(self._length(slot))
            case "keys":
                return self._keys(slot, table)
            case "values":
                return self.values(slot)
            case "list":
                records = self._rows(log)
                if not self._context.types.at(table, ()):
                    return records
                return choice(t.lt(t.ZERO, records.size), records, self.values(slot))
            case "set":
                if not isinstance(written[0], n.Unit):
                    self._run.fail(args[0].is_(UNIT))
                if table.has_int_keys:
                    self._run.fail(t.not_(args[0].is_(v.INT)))
                self._reject_if_not_new(table, key, written[0])
                self._store(found, table, key, args[1], node)
            case "append":
                self._store(found, log, self.free_key(log), args[0], node)
            case "delete":
                return self._delete(found, table, key, node)
            case _:
                return self._run.unknown((STRING,))
        return NULL

    def values(self, slot: n.Slot) -> Value:
        """Return the rows of a slot."""
        return self._rows(self._tables.of("slot", slot))

    def free_key(self, table: Table) -> Term:
        key = self._run.fresh("String")
        self._run.assume(t.not_(self._run.has(table, key)))
        return key

    def _expire(self, *tables: Table) -> None:
        for table in tables:
            can_expire = table.annotations.expires and self._context.types.at(table, ())
            self._run.tables_read[table.name] = None
            if can_expire and not self._run.instant:
                self.expire(table)

    def expire(self, table: Table) -> None:
        """Let any rows of a table expire, and their states with them."""
        run, before = self._run, self._run.now.state
        run.lose_rows(table)
        for states in self._tables.following(table):
            # A state may stay if it had no row, if this transaction has written it, or if the run
            # of an adopted machine is still compensating.
            workflow = self._workflow_of(states)
            may_stay = states.name in before.layers or bool(workflow and workflow.adopts)
            with run.for_each() as key:
                is_exempt = TRUE if may_stay else t.not_(before.has(table.name, key))
                stays = t.or_(run.has(table, key), t.and_(is_exempt, run.fresh("Bool")))
            run.lose_rows(states, partial(t.substitute, stays, key))

    def _keys(self, slot: n.Slot, table: Table) -> Value:
        item = partial(visible_key, self._context.program, slot, table)
        changed, self._changed = self._changed, None
        if changed is not None:
            return v.of_list(t.ONE, partial(t.eq, changed), item)
        rows = self.values(slot)
        return v.of_list(rows.size, rows.member, item)

    def see_change(self, change: Change, key: Term) -> None:
        """Make a rule about changes range over one key, and read its old row from the origin."""
        self._old, self._changed = change.old, key

    def _reject_if_not_new(self, table: Table, key: Term, written: n.Node) -> None:
        """Fail as `Slot.insert` does, if each caller passes a key with a new id."""
        if inserting_handlers(self._context.program, written) == () and not table.is_weak:
            self._run.fail(
                t.and_(self._run.has(table, key), self._run.now.origin.has(table.name, key))
            )

    def fill(self, table: Table) -> None:
        """Insert any row of the declared type, as a migration, an import or an operator can."""
        slot, key = self._tables.owners[table.name], self.free_key(table)
        assert isinstance(slot, n.Slot)
        row = argument(self._context.program, f"{self._run.name} row", row_type(slot))
        self._run.assume(is_valid(table, key))
        self._store((table.cell, slot), table, key, row, slot)

    def _finds(self, table: Table, key: Term) -> Term:
        """Return the condition that a lookup finds a row."""
        return self._run.has(table, key)

    def _history(self, table: Table, node: n.Node) -> Value:
        """Return an arbitrary List, since the state has no earlier versions."""
        return self._run.unknown((v.LIST,), Gap("the result of `history`", node.span))

    def _has(self, table: Table, key: Term) -> Value:
        return v.of_bool(self._finds(table, key))

    def _get(self, slot: n.Slot, table: Table, key: Term) -> Value:
        row = self._run.row(table, key)
        declared = parse_type(type_text(slot.type))
        is_any = (row_type(slot) or n.TypeRef("Any")).name == "Any"
        is_exact = declared.holds_strings or is_any
        if row.may_be(STRING) and not (is_exact or row.declared):  # No UUID or time is JSON.
            row = choice(t.and_(row.is_(STRING), is_json(row.atom)), self._parsed(slot, row), row)
        return choice(self._finds(table, key), row, NULL)

    def _parsed(self, slot: n.Slot, row: Value) -> Value:
        return self._read_back(row_type(slot), parsed(row.atom), slot)

    def _read_back(self, declared: n.TypeRef | None, value: Value, node: n.Node) -> Value:
        """Return the value of `node` as it is read after being stored with a declared type."""
        run, program = self._run, self._context.program
        return as_declared(run, program, declared, value, node)

    def _rows(self, table: Table) -> Value:
        """Return the rows of a table as a List, whose positions are their keys."""
        state, types = self._run.now.state, self._context.types
        with self._run.for_each() as key:
            size = t.count(key, self._run.has(table, key))
        if size is t.ZERO:
            return v.of_list(size, NOTHING.member, NOTHING.item)
        return v.of_list(
            size,
            lambda at: state.has(table.name, at),
            lambda at: stored_row(types, state, table, at),
        )

    def _length(self, slot: n.Slot) -> Term:
        return t.add(self.values(slot).size, self._rows(self._tables.of("log", slot)).size)

    def _store(self, found: FoundSlot, table: Table, key: Term, value: Value, node: n.Node) -> None:
        run, slot, program = self._run, found[1], self._context.program
        declared = row_type(slot)
        given = node.args[-1] if isinstance(node, n.Method) else node
        if declared is not None:
            is_dynamic = not is_static(program, given)
            if is_dynamic or declared.name not in program.records:
                value = checked(run, program, declared, value)
        if declared is not None:
            run.fail(t.not_(within_bounds(program, declared, value)))
        value = self._read_back(declared, value, given)
        if table.annotations.immutable:
            run.fail(run.has(table, key))
        if table.annotations.evicts:
            run.lose_rows(self._tables.of("slot", slot))
            run.lose_rows(self._tables.of("log", slot))
        if (capacity := table.annotations.capacity) is not None:
            is_full = t.le(t.number(capacity), self._length(slot))
            if table.consistency is None:  # Otherwise it counts only this node's rows.
                run.fail(t.and_(t.not_(run.has(table, key)), is_full))
        for collides in self._collisions(table, value):
            with run.for_each() as other:
                run.fail(t.and_(t.exists(other, collides(other)), t.not_(collides(key))))
        run.write(table, key, value, node)
        self._check_invariants(found, key if table.kind == "slot" else None)

    def duplicates(self, table: Table, key: Term) -> Iterator[Term]:
        """Yield the conditions that a stored row violates each `unique` of its slot."""
        for collides in self._collisions(table, self._run.row(table, key)):
            with self._run.for_each() as other:
                found = t.exists(other, t.and_(collides(other), t.not_(t.eq(other, key))))
            yield t.and_(self._run.has(table, key), found)

    def _collisions(self, table: Table, value: Value) -> Iterator[Callable[[Term], Term]]:
        """Yield a test for each `unique` that the row at a key certainly collides with a value."""
        run, slot, types = self._run, self._tables.owners[table.name], self._context.types
        assert isinstance(slot, n.Slot)

        def collides(names: tuple[str, ...], at: Term) -> Term:
            row = run.row(table, at)
            pairs = ((_unique_value(value, name), _unique_value(row, name)) for name in names)
            same = (t.and_(t.not_(a.is_(UNIT)), self._code.ops.same(a, b, slot)) for a, b in pairs)
            return t.and_(run.has(table, at), row.is_(v.MAP), value.is_(v.MAP), *same)

        if table.kind != "slot" or table.is_weak or set(types.at(table, ())) - {v.MAP}:
            return
        for names in unique_fields(self._context.program, slot):
            paths = ([f".{step}" for step in path] for path, _ in map(field_path, names))
            owners = (tuple(path[:at]) for path in paths for at in range(1, len(path)))
            # The runtime also finds fields in variants and in Strings of JSON.
            if not any(set(types.at(table, one)) - {v.MAP, UNIT} for one in owners):
                yield partial(collides, names)

    def _delete(self, found: FoundSlot, table: Table, key: Term, node: n.Node) -> Value:
        existed = self._run.has(table, key)
        with self._run.when(existed):
            self._run.write(table, key, None, node)
            self._cascade(found[1], partial(t.eq, key), node)
            self._check_invariants(found, key)
        return v.of_bool(existed)

    def _cascade(self, parent: n.Slot, is_deleted: Callable[[Term], Term], node: n.Node) -> None:
        """Delete the rows that refer to deleted keys or, where that is not modelled, any rows."""
        run, program = self._run, self._context.program
        for key in (one for one in cascades_from(program, parent) if one.parent(program) is parent):
            table, further = self._tables.of("slot", key.slot), cascades_from(program, key.slot)
            reached = [key] if key.on_delete == SET_NULL else [key, *further]
            run.tables_read |= {self._tables.of("slot", one.slot).name: None for one in reached}
            run.may_fail()  # for `retain` and invariants
            blocks = (*sections(one.cell, n.Memory) for one in reached)
            if self._context.may_write([self._body(x) for one in blocks for x in one.invariants]):
                raise Unmodelled("a guard or an invariant that writes", node)
            refers = self._refers(key, is_deleted)
            if key.on_delete == SET_NULL:
                self._set_null(key, refers, node)
            elif refers is None or any(one.slot is key.slot for one in further):
                for one in reached:
                    if one.on_delete == SET_NULL:
                        self._set_null(one, None, node)
                    else:
                        run.lose_rows(self._tables.of("slot", one.slot))
            else:
                run.lose_rows(table, partial(_negated, refers))
                self._cascade(key.slot, refers, node)

    def _set_null(
        self, key: ForeignKey, refers: Callable[[Term], Term] | None, node: n.Node
    ) -> None:
        """Clear the reference in the rows for which `refers` holds, or without it in any rows."""
        table, fields = self._tables.of("slot", key.slot), key.fields or []
        if len(fields) != 1 or set(self._context.types.at(table, ())) - {v.MAP}:
            raise Unmodelled("`set_null` on anything but a field of a record", node)
        cleared = {fields[0]: v.NULL}
        self._run.change_rows(table, lambda row: v.of_map(cleared, row.size, row), refers)

    def _refers(
        self, key: ForeignKey, is_deleted: Callable[[Term], Term]
    ) -> Callable[[Term], Term] | None:
        """Return the test that a row now refers to a deleted key, if it can be exact."""
        table, types, state = (
            self._tables.of("slot", key.slot),
            self._context.types,
            self._run.now.state,
        )
        path = tuple(f".{name}" for name in key.fields or ())
        owners = {*types.at(table, path[:at]) for at in range(len(path))}
        is_plain = owners <= {v.MAP} and set(types.at(table, path)) <= {STRING, v.INT, UNIT}
        keys = [other for other in foreign_keys(key.cell) if other.slot is key.slot]
        # The runtime finds all rows before it clears a field that another foreign key follows.
        is_shared = sum(other.path == key.path and bool(other.on_delete) for other in keys) > 1
        if key.target_field or is_shared or (key.fields is not None and not is_plain):
            return None
        if not types.at(table, ()):
            return None

        def refers(at: Term) -> Term:
            row = stored_row(types, state, table, at)
            value = v.of_string(at) if key.path == KEY else v.descend(row, path, ())
            if key.fields is None and key.path != KEY:
                parts = visible_key(self._context.program, key.slot, table, at)
                value = parts.item(t.string(key.path.partition("[")[2][:-1]))
            target = t.ite(value.is_(STRING), value.atom, t.text(value.number))
            return t.and_(state.has(table.name, at), t.not_(value.is_(UNIT)), is_deleted(target))

        return refers

    def _check_invariants(self, found: FoundSlot, written: Term | None) -> None:
        run, (cell, slot) = self._run, found
        block = next(m for m in sections(cell, n.Memory) if any(s is slot for s in m.slots))
        table, program = self._tables.of("slot", slot), self._context.program
        key = v.of_string("") if written is None else visible_key(program, slot, table, written)
        for invariant in block.invariants:
            uses_length = any(
                node == n.Name("_slot_len") for node in self._context.resolution.written(invariant)
            )
            length = v.of_int(self._length(slot) if uses_length else 0)
            before = run.begin_attempt()
            holds = self._read_only(invariant, [length, v.of_string(slot.name), key])
            failed = run.end_attempt(before)
            is_false = t.and_(holds.is_(BOOL), t.not_(holds.truth))
            run.fail(t.ite(failed, t.TRUE, is_false))

    def _read_only(self, root: n.Node, args: list[Value]) -> Value:
        """Evaluate an invariant or a guard."""
        before = len(self._run.now.writes)
        result = self._code.call(self._body(root), args, root)
        if any(write.key or write.value for write in self._run.now.writes[before:]):
            raise Unmodelled("a guard or an invariant that writes", root)
        return result

    def _body(self, root: n.Node) -> Body:
        return next(body for body in self._context.graph.bodies if body.root is root)

    # --- State machines ---------------------------------------------------------------------------

    def _machines(self, call: n.Node | None = None) -> tuple[n.Machine, ...]:
        owner = self._context.resolution.machine_cell(self._code.frame.body.cell)
        machines = () if owner is None else sections(owner, n.Machine)
        if not machines:
            raise Unmodelled("a state machine of another cell", self._code.frame.body.root)
        named = call.machine if isinstance(call, n.Call) else ""
        return tuple(machine for machine in machines if named in ("", machine.name))

    def _workflow_of(self, states: Table) -> WorkflowSpec | None:
        machine = self._tables.owners[states.name]
        assert isinstance(machine, n.Machine)
        return self._context.program.workflows_of(states.cell).get(machine.name)

    def _runs_of(self, states: Table) -> Table | None:
        """Return the unfinished runs of the workflow that has a state machine, if any."""
        workflow = self._workflow_of(states)
        return self._tables.of("slot", slots_of(states.cell)[workflow.runs]) if workflow else None

    def _expire_entities(self, states: Table) -> None:
        if (rows := self._tables.followed.get(states)) and rows.annotations.expires:
            self._expire(rows)

    def get_status(self, entity: Value, machine: n.Machine | None = None) -> Value:
        table = self._tables.of("machine", machine or self._machines()[0])
        self._expire_entities(table)
        return v.of_string(status(self._run, table, self._code.ops.text(entity)))

    def forget(self, entity: Value, node: n.Node, named: n.Machine | None = None) -> Value:
        key, machines = self._code.ops.text(entity), [named] if named else self._machines(node)
        return v.of_bool(t.or_(*(self._forget(machine, key, node) for machine in machines)))

    def _forget(self, machine: n.Machine, key: Term, node: n.Node) -> Term:
        table = self._tables.of("machine", machine)
        if runs := self._runs_of(table):
            self._run.fail(self._run.has(runs, key))
        existed = self._run.has(table, key)
        self._run.write(table, key, None, node)
        return existed

    def transition(self, entity: Value, to: Value, node: n.Node) -> Value:
        run, key, target = self._run, self._code.ops.text(entity), self._code.ops.text(to)
        if entity.declared == "UUID" and not run.bound:
            run.id_formats.append(t.implies(t.and_(run.alive, entity.is_(STRING)), is_uuid(key)))
        choices, unclaimed, source = [], TRUE, t.EMPTY
        for machine in self._machines(node):  # The first machine that has the target is used.
            knows = t.or_(*(t.eq(target, t.string(state)) for state in states_of(machine)))
            applies, unclaimed = t.and_(unclaimed, knows), t.and_(unclaimed, t.not_(knows))
            if applies is not FALSE:
                self._expire_entities(self._tables.of("machine", machine))
                current = status(run, self._tables.of("machine", machine), key)
                choices.append((machine, applies, current))
                source = t.ite(applies, current, source)
        run.fail(unclaimed)
        for machine, applies, current in choices:
            with run.when(applies):
                self._apply_transition(machine, key, current, target, node)
        fields = {"id": key, "from": source, "to": target}
        return v.of_map({name: v.of_string(atom) for name, atom in fields.items()}, t.number(3))

    def _apply_transition(
        self, machine: n.Machine, key: Term, source: Term, target: Term, node: n.Node
    ) -> None:
        run, transitions = self._run, list(_transitions(machine, source, target))
        names = [v.of_string(atom) for atom in (source, target, key)]
        run.fail(t.not_(t.or_(*(applies for _, applies in transitions))))
        for transition, applies in transitions:
            if transition.guard is not None:
                with run.when(applies):
                    allowed = self._read_only(transition.guard, names)
                    run.fail(t.not_(t.and_(allowed.is_(BOOL), allowed.truth)))
        run.write(self._tables.of("machine", machine), key, v.of_string(target), node)
        for (start, end), taken in self._tables.counted(machine).items():
            starts = TRUE if start == "*" else t.eq(source, t.string(start))
            with run.when(t.and_(starts, t.eq(target, t.string(end)))):
                run.write(taken, key, v.of_int(t.add(counter(run, taken, key), t.ONE)), node)
        for transition, applies in transitions:
            if transition.effect is not None:
                with run.when(applies):
                    self._code.call(self._body(transition.effect), names, node)

    # --- Ids and jobs -----------------------------------------------------------------------------

    def next_id(self) -> Value:
        """Return an id that is new. Ids are not consecutive on all backends."""
        run, body, names = self._run, self._code.frame.body, stored_names(self._context.program)
        found = run.fresh("Int")
        run.assume(t.and_(t.le(t.ONE, found), t.lt(found, t.number(2**63))))
        if names.counter(body) == names.path(body.cell):
            table = self._tables.of("ids", body.cell)
            run.assume(t.not_(run.has(table, t.text(found))))
            run.write(table, t.text(found), NULL, None)
        return v.of_int(found)

    def later(self, node: n.Later) -> None:
        """Enqueue a job. Ignoring `cancel` and `unique` only adds behaviours."""
        code, run = self._code, self._run
        args = [code.value(arg) for arg in node.args]
        for option in node.options:
            if not isinstance(option.value, n.Forever):
                code.value(option.value)
        callee = self._context.resolution.handler(code.frame.body.cell, node.name)
        if callee is None or callee.handler is None or isinstance(node, n.Cancel):
            return
        stored = [
            (self._read_back(param.type, args[at], node.args[at]) if args[at:] else run.unknown())
            for at, param in enumerate(callee.handler.params)
        ]
        self._enqueue(callee, stored, node)

    def _enqueue(self, callee: Body, stored: list[Value], node: n.Later) -> None:
        code, run = self._code, self._run
        jobs = self._tables.of("jobs", callee.root)
        pending = self._tables.of("pending", callee.root)
        row = v.of_map(dict(zip(callee.params, stored, strict=True)), t.ZERO)
        run.write(jobs, self.free_key(jobs), row, node)
        key = code.ops.text(stored[0]) if stored else t.EMPTY
        run.write(pending, key, v.of_int(t.add(counter(run, pending, key), t.ONE)), node)

    def take_job(self, callee: Body, position: Term, removes: bool) -> list[Value]:
        """Return the arguments of the unfinished job of a handler at a position."""
        run = self._run
        jobs = self._tables.of("jobs", callee.root)
        pending = self._tables.of("pending", callee.root)
        run.assume(run.has(jobs, position))
        args = [v.field_of(run.row(jobs, position), name) for name in callee.params]
        key = self._code.ops.text(args[0]) if args else t.EMPTY
        left = t.sub(counter(run, pending, key), t.ONE)
        run.assume(t.le(t.ZERO, left))
        if removes:
            run.write(jobs, position, None, None)
            run.write(pending, key, v.of_int(left), None)
            with run.when(t.eq(left, t.ZERO)):
                run.write(pending, key, None, None)
        return args


def _transitions(
    machine: n.Machine, source: Term, target: Term
) -> Iterator[tuple[n.Transition, Term]]:
    """Yield the transitions that may be taken, with the condition that each is the first to fit."""
    earlier = FALSE
    for transition in machine.transitions:
        starts = TRUE if transition.source == "*" else t.eq(source, t.string(transition.source))
        fits = t.and_(starts, t.eq(target, t.string(transition.target)))
        if fits is not FALSE:
            yield transition, t.and_(fits, t.not_(earlier))
        earlier = t.or_(earlier, fits)


def _negated(test: Callable[[Term], Term], key: Term) -> Term:
    return t.not_(test(key))


def _origin(table: Table) -> State:
    return BEFORE.arbitrary([table.name], ORIGIN)


def _unique_value(row: Value, field: str) -> Value:
    """Return a row's value in a field of `unique`, such as `address.zip` or `lowercase(email)`."""
    (first, *rest), is_lowercase = field_path(field)
    found = v.field_of(row, first)
    for name in rest:
        found = choice(found.is_(v.MAP), v.field_of(found, name), v.NULL)
    if is_lowercase and found.may_be(v.STRING):
        return choice(found.is_(v.STRING), v.lowercased(found), found)
    return found
