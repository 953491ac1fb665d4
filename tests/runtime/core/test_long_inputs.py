"""No builtin or operator does Python work in proportion to its input between two polls.

A step is a call or a backward jump, so a loop in Python takes at least one for each item. The
sizes between two polls are reduced here, so that short inputs suffice.
"""

import sys
from contextlib import contextmanager
from itertools import product

import pytest
import trio

from somac.frontend.catalogue.builtin_signatures import kinds_in
from somac.frontend.catalogue.builtins import BUILTINS, builtins_marked
from somart import App, StandaloneEngine
from somart.core.base import limits, pacing
from somart.core.executor import time_slicer
from somart.core.http.messages import body_parsing
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions, served_cell
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.core.std.texts import strings
from somart.core.txn import preempt
from somart.core.txn.transaction import CURRENT
from tests.compiler.typecheck.argument_trials import compiled
from tests.compiler.typecheck.offline_builtins import offline_folder
from tests.runtime.core.long_inputs import ALL_INPUTS, WITH_ADDRESSES, cases, request_body, served
from tests.support.exchanges import respond

LENGTH = 3000
TOOL = 3  # an id of `sys.monitoring` that neither coverage nor a debugger takes

WITHOUT_POLLS = {
    # A row has a limited number of fields.
    *product(("from_csv", "csv_report"), ("escapes", "JSON of Ints")),
    # So has a form.
    *(("len([x])", name) for name in ("form of rows", "form of keys")),
}
"""The builtins and inputs with a loop that does not poll."""


class StepCounter:
    """Has the most steps between two polls that could pause, and whether a handler has polled."""

    def __init__(self):
        self.steps = self.longest = 0
        self.has_handler_polled = False

    def step(self, *_):
        self.steps += 1

    def poll(self):
        if preempt._MAY_POLL.get() and CURRENT.get(None) is not None:
            self.has_handler_polled = True
            self.pause()

    def pause(self):
        self.longest, self.steps = max(self.longest, self.steps), 0


@contextmanager
def counting():
    counter, monitoring = StepCounter(), sys.monitoring
    events = monitoring.events.PY_START, monitoring.events.JUMP
    monitoring.use_tool_id(TOOL, "steps")
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(preempt, "poll", counter.poll)
            patch.setattr(time_slicer.Step, "pause", lambda _step: counter.pause())
            for event in events:
                monitoring.register_callback(TOOL, event, counter.step)
            monitoring.set_events(TOOL, sum(events))
            yield counter
    finally:
        monitoring.free_tool_id(TOOL)
    counter.pause()


@pytest.fixture
def offline(tmp_path, monkeypatch):
    with offline_folder(tmp_path, monkeypatch) as folder:
        yield folder


@pytest.fixture
def measure(offline, monkeypatch):
    """Return a function that serves some cases, and yields each with what it has observed."""
    monkeypatch.setattr(preempt, "due", True)
    for module, name, size in (
        (preempt, "_ITEMS_PER_POLL", 4),
        (preempt, "_PAGE_LENGTH", 25),
        (pacing, "_BATCH_ITEMS", 8),
        (pacing, "_WORK_PER_POLL", 8),
        (pacing, "_work_left", 0),
        (pacing, "_PART_CHARS", 256),
        (strings, "_SPLIT_CHARS", 256),
        (body_parsing, "_QUICK_JSON_BYTES", 0),
        (time_slicer, "_UNTIMED_SLICE_SECONDS", 0),
        (limits, "LIGHT_BYTES", 0),
    ):
        monkeypatch.setattr(module, name, size)

    def run(chosen):
        program, handlers = served(chosen)
        spec = compiled(program, offline)
        with App(spec, StandaloneEngine(None)) as app:
            log = ServerLog(requests=False)
            monkeypatch.setattr(sys, "stdout", log.output(sys.stdout))
            site = Site(app, served_cell(spec), SiteOptions(), log)
            site.open()
            for case in chosen:
                status, counter = trio.run(post, site, handlers[case], case.input)
                if counter.longest >= LENGTH:  # a first call also imports and generates code
                    status, counter = trio.run(post, site, handlers[case], case.input)
                yield case, status, counter, handlers[case] in app.Trials.soma_loops

    return run


async def post(site, handler, name):
    content_type, body = request_body(name, LENGTH)
    request = Request("POST", f"/{handler}", {b"content-type": content_type.encode()}, body)
    with counting() as counter:
        response = await respond(site, request, local=False)
    return response.status, counter


def test_every_builtin_that_takes_a_long_value_gets_one():
    def may_be_long(parameter):
        long_kinds = {"List", "Map", "PlainString"}
        return parameter.is_any or not long_kinds.isdisjoint(kinds_in(parameter.type))

    expected = {
        name
        for name, builtin in BUILTINS.items()
        for signature in builtin.signatures
        if not signature.label and any(map(may_be_long, signature.parameters))
    }
    # `markup` is among the operators.
    assert expected - {case.builtin for case in cases()} == {*WITH_ADDRESSES, "markup"}


@pytest.mark.slow
def test_every_loop_over_an_input_polls_and_the_compiler_knows_it(measure):
    without_polls, unmarked, polling = set(), set(), set()
    for case, status, counter, is_marked in measure(cases()):
        assert status not in (400, 404, 413), case
        if counter.longest >= LENGTH:
            without_polls.add((case.builtin or case.body, case.input))
        if counter.has_handler_polled and status == 200:
            polling.add(case.builtin)
            if case.builtin and not is_marked and ALL_INPUTS[case.input][0] != "String":
                unmarked.add(case.body)
    assert without_polls == WITHOUT_POLLS, "loop over `walked(items)`"
    assert not unmarked, "add the note `polls-on-items` to the builtin's row"
    marked = builtins_marked("polls") | builtins_marked("polls-on-items")
    # These get no long file here, reject long input, or have no connection.
    assert marked - polling == {"read_csv", "sign_in", "http_request", "ws_send"}
