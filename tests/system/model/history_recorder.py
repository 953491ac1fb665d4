"""Plays a scenario against running nodes and records what the clients observe."""

from dataclasses import dataclass, field
from functools import partial
from inspect import isawaitable
from itertools import count
from typing import Any, NamedTuple

import trio

from somart.core.errors import CONFLICT, SomaError
from somart.core.txn.transaction import CURRENT
from somart.core.values.response_marker import has_error_status, response_property
from tests.system.model.program_generator import CELL
from tests.system.model.scenario_generator import Request

CLIENT_TIMEOUT_SECONDS = 8

OK = "ok"
ABORTED = "aborted"
"""The handler rolled itself back. The result is its record."""
VIOLATED = "violated"
"""A rule or `retain` rejected the transaction. The result is its record without any results."""
UNAVAILABLE = "unavailable"
CONFLICTED = "conflict"
INDEFINITE = "indefinite"
"""The node died or returned an indefinite error, so the call may have taken effect."""
ERROR = "error"
"""An error that no generated handler may raise."""
PENDING = "pending"

RETAINED = "retains its entries"
"""A part of the error for the deletion of a row before its `retain` has passed."""

DOWN = UNAVAILABLE, "the node is down"
DIED = INDEFINITE, "the node died"


@dataclass
class Call:
    """A request and its response. `began` and `ended` are positions in one sequence of events."""

    request: Request
    began: int
    at: int
    ended: float = float("inf")
    duration: int = 0
    """The ms until the response."""
    status: str = PENDING
    result: Any = None

    def __str__(self):
        number, _, node, handler, k, v = self.request
        return f'n{node + 1} {handler}({number}, "{k}", {v}) -> {self.status} {self.result}'


class FinalState(NamedTuple):
    """What one transaction on a node reads at the end of a run."""

    journal: list
    local_journal: list
    contents: list
    """The record of the `contents` transaction."""
    tables: dict


@dataclass
class History:
    faults: tuple
    calls: list[Call] = field(default_factory=list)
    final: list[FinalState] = field(default_factory=list)
    """One for each node."""
    restored: list[FinalState] = field(default_factory=list)
    """One for each node that was started from a backup, taken after the final reads."""
    crashes: list[str] = field(default_factory=list)
    """Exceptions that escaped from the nodes' own code."""
    forwarded: dict[str, int] = field(default_factory=dict)
    """The calls that nodes have sent to each other, by result."""


async def play(scenario, program, cluster):
    """Run the clients and the faults, let the cluster settle, and return the `History`."""
    history, events, start = History(scenario.faults), count(), trio.current_time()

    invoke = getattr(cluster, "invoke", _invoke)

    def elapsed():
        return round((trio.current_time() - start) * 1000)

    async def send(request):
        call = Call(request, next(events), elapsed())
        history.calls.append(call)

        def finished(response):
            call.status, call.result = response
            call.duration = elapsed() - call.at
            if call.status != INDEFINITE:
                call.ended = next(events)

        with trio.move_on_after(CLIENT_TIMEOUT_SECONDS):
            await cluster.run_on(request.node, partial(invoke, request), finished)

    async def run_client(client):
        await trio.sleep_until(start + client.at / 1000 * cluster.time_scale)
        for request in client.requests:
            await trio.sleep(request.delay / 1000 * cluster.time_scale)
            await send(request)

    async def inject(fault):
        await trio.sleep_until(start + fault.at / 1000 * cluster.time_scale)
        await cluster.inject(fault)

    async with trio.open_nursery() as nursery:
        for client in scenario.clients:
            nursery.start_soon(run_client, client)
        for fault in scenario.faults:
            nursery.start_soon(inject, fault)
    await cluster.settle()
    for node in range(cluster.size):
        responses = [(PENDING, "")]
        with trio.move_on_after(CLIENT_TIMEOUT_SECONDS):
            await cluster.run_on(node, partial(final_state, program), responses.append)
        status, result = responses[-1]
        if status == OK:
            history.final.append(result)
        else:
            history.crashes.append(f"the final read on n{node + 1} is {status} {result}")
    return history


def violated(request):
    """Return the status and the result of a call that a rule has rejected."""
    return VIOLATED, [request.handler, request.number, request.k, request.v, 0, []]


async def _invoke(request, app):
    try:
        result = await app.invoke(CELL, request.handler, [request.number, request.k, request.v])
    except SomaError as error:
        if error.value is not None:
            return ABORTED, error.value
        if error.broken_rule or RETAINED in str(error):
            return violated(request)
        if error.definite is None:
            return ERROR, str(error)
        if error.definite:
            return CONFLICTED if error.kind == CONFLICT else UNAVAILABLE, str(error)
        return INDEFINITE, str(error)
    if has_error_status(result):
        return ABORTED, response_property(result, "body")
    return OK, result


async def final_state(program, app):
    """Return OK and the `FinalState` of a node, or ERROR and a message."""
    contents = app.ready(CELL, "contents")
    inspected = [one for feature in program.features.values() for one in feature.inspected_tables]

    def values(slot, suffix):
        cell = next(cell for cell in app.cells.values() if slot in cell.soma_slots)
        name, rules = f"{cell.soma_path}.{slot}{suffix}", getattr(cell, slot).rules
        table = app.engine.table(name, rules, log=suffix == "#log")
        return [entry.value for _, entry in CURRENT.get().scan(table)]

    async def read():
        result = contents.method(-1, "a", 1)
        result = await result if isawaitable(result) else result
        return FinalState(*result, {one: values(*one) for one in inspected})

    try:
        return OK, await app.run(contents.owner, True, read)
    except SomaError as error:
        return ERROR, str(error)
