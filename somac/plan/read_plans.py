"""Decides which handlers read in one statement on PostgreSQL, and why the others do not."""

from functools import partial

from somart.core.model import read_plan as r

from ..frontend.catalogue.builtins import ROW_STREAMS, Effect
from ..frontend.declarations.identity_handlers import SESSION_ROLES, identity_handlers
from ..frontend.program import Program, per_program, tracked
from ..resolve.annotations.scale_settings import is_shared, is_shared_slot
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.code.bodies import Body, handler_body
from ..resolve.code.jobs import is_outside
from .pipelines import pipelines_of
from .read_terms import Unplannable
from .read_tracing import READING, Trace

_RESTARTABLE = (
    Effect.REPEATABLE | Effect.RANDOM | Effect.WORKER | Effect.PYTHON | Effect.INDIRECT_CALL
)
"""The effects of a handler that can be abandoned at any read, and run again."""


@tracked
def read_plan(program: Program, body: Body) -> r.Terms | str:
    """Return a handler's plan or why it has none, which is "" if it reads no database."""
    if not _uses_database(program, body):
        return ""
    if obstacle := _obstacle(program, body):
        return obstacle
    trace = Trace(pipelines_of(program))
    try:
        trace.call(body, [trace.build.add(r.ARGUMENT, at) for at in range(len(body.params))])
        if (roles := roles_handler(program)) is not None and roles.root is not body.root:
            _trace_roles(trace, roles)
    except Unplannable as error:
        return str(error)
    except RecursionError:
        return "it is nested too deeply"
    terms = trace.build.finished()
    if len(terms) > r.MOST_TERMS:
        return "it has too many reads"
    if any(len(loops) > r.MOST_LOOPS for loops in terms.loops):
        return "its reads are nested too deeply"
    return terms or ""


@per_program
def roles_handler(program: Program) -> Body | None:
    """Return the `[session_roles]` handler, which runs in the transaction of each request."""
    handlers = identity_handlers(program, SESSION_ROLES)
    return handler_body(*handlers[0]) if handlers else None


def _trace_roles(trace: Trace, roles: Body) -> None:
    build, caller = trace.build, trace.slots.caller
    build.tests = ()  # they are read before the handler can return or fail
    has_user = build.negated(build.is_unit(build.term(build.field(caller, "user"))))
    build.under((has_user,), partial(trace.call, roles, [caller], as_system=True))


def _uses_database(program: Program, body: Body) -> bool:
    return body.cell.kind == "cell" and any(
        is_shared_slot(program, *read.slot) if read.slot else is_shared(program, read.body.cell)
        for read, _ in pipelines_of(program).code.effects.reached(
            body, READING | Effect.WRITE_SLOT | Effect.STATE
        )
    )


def _obstacle(program: Program, body: Body) -> str:
    effects = pipelines_of(program).code.effects
    for operation, _ in effects.reached(body, Effect.ANY & ~_RESTARTABLE):
        slot = operation.slot
        return f"it writes '{slot[1].name}'" if slot else f"it uses `{operation.name}`"
    if any(use.name in ROW_STREAMS for use, _ in effects.reached(body, Effect.ENVIRONMENT)):
        return "it streams its rows"
    if is_outside(body):
        return f"it is marked [{'outside' if is_outside(body) else 'record'}]"
    for slot in (read.slot for read, _ in effects.reached(body, READING)):
        if slot and slot_annotations(program, slot[1]).evicts:
            return f"'{slot[1].name}' has `evict`, so a read may have to be recorded"
    return ""
