"""Finds the slots and state machines whose keys come from `next_id()`, and from whose counter."""

from collections import defaultdict
from collections.abc import Iterator

from somart.core.model.stored_types import IN_VALUES

from ..flow.origins import OriginFinder, Role
from ..flow.term_graph import is_entity_id, term_graph
from ..flow.terms import QUOTING, Marked, Origin
from ..flow.texts import CONTENT
from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.backfills import slot_operation
from ..frontend.program import Program, per_program, sections
from ..resolve.annotations.routes import START_HOOKS
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from ..resolve.stored.stored_names import stored_names


def draws_ids(program: Program) -> bool:
    """Return whether any code of a program calls `next_id()`."""
    effects = effects_of(program)
    return any(effects.own(body, Effect.NEXT_ID) for body in effects.graph.bodies)


@per_program
def id_sources(program: Program) -> dict[str, dict[str, str]]:
    """Return, by table, the counters of its keys, each with a handler that draws from it.

    A table whose keys are not ids has those of its values, under its name and `IN_VALUES`.
    """
    if not draws_ids(program):
        return {}
    written: defaultdict[str, list[tuple[Body, n.Node]]] = defaultdict(list)
    for body in term_graph(program).bodies:
        for table, value in _written(program, body):
            written[table].append((body, value))
    names, sources = stored_names(program), dict[str, dict[str, str]]()
    for table in sorted(written):  # the keys come before the values
        if table.removesuffix(IN_VALUES) not in sources:
            bodies = [draw.body for write in written[table] for draw in _draws(program, *write)]
            if bodies:
                sources[table] = dict(sorted((names.counter(body), body.name) for body in bodies))
    return sources


def seeded_id_tables(program: Program) -> list[str]:
    """Return the tables whose keys are ids, and which a start hook may write."""
    graph = term_graph(program)
    hooks = (body for body in graph.bodies if body.name in START_HOOKS and not body.params)
    seeded = {
        table
        for body in graph.effects.graph.reachable(hooks)
        for table, _ in _written(program, body)
        if not table.endswith(IN_VALUES)
    }
    return sorted(seeded.intersection(id_sources(program)))


def backfill_id_targets(program: Program, call: n.Node) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the slots in whose keys, and those in whose rows, a backfill stores a `next_id()`."""
    graph = term_graph(program)
    keyed: list[str] = []
    holders: list[str] = []
    for write in graph.effects.in_bodies(graph.bodies, Effect.BACKFILL):
        slot, operation = slot_operation(write.node) or ("", "")
        if operation == "set":
            for slots, value in zip((keyed, holders), write.args[-2:], strict=True):
                if any(draw.node is call for draw in _draws(program, write.body, value)):
                    slots.append(slot)
    return tuple(keyed), tuple(holders)


def _written(program: Program, body: Body) -> Iterator[tuple[str, n.Node]]:
    """Yield the table and the key of each write in a body, and its value."""
    names = stored_names(program)
    for *_, name, args, slot in effects_of(program).own(
        body, Effect.WRITE_SLOT | Effect.TRANSITION
    ):
        if slot is not None and args and name != "delete":
            *keys, value = args
            yield from ((names.of(*slot), key) for key in keys[:1])
            yield names.of(*slot) + IN_VALUES, value
        elif slot is None and args:
            owners = [body.cell] if sections(body.cell, n.Machine) else program.live
            for cell in owners:
                for machine in sections(cell, n.Machine):
                    yield names.of(cell, machine), args[0]


def _draws(program: Program, body: Body, value: n.Node) -> list[Marked]:
    """Return the calls of `next_id()` whose new ids a value may contain."""
    origins = _new_ids(program).origins(term_graph(program).term(body, value), CONTENT)
    return [origin.mark for origin in origins]


@per_program
def _new_ids(program: Program) -> OriginFinder:
    return OriginFinder(_role, follows_operations=True, cleaners=frozenset({QUOTING}))


def _role(origin: Origin) -> Role:
    mark = origin.mark
    if mark.builtin == "next_id":
        return Role.SOURCE
    # An id that was read from a slot, a run or a state machine is no new one.
    is_of_run = isinstance(mark.node, n.Call) and mark.node.machine
    is_stored = mark.slot or slot_operation(mark.node) or is_of_run or is_entity_id(mark)
    return Role.CLEAN if is_stored else Role.PASSAGE
