"""The cost, the limits and the wire form of events with channels, and what `check` says of them."""

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from somac.formatter import format_text
from somac.lsp.annotation_context import annotations_at
from somart import SomaError
from somart.core.base import limits
from somart.core.txn.event_hub import NOBODY, Event, EventHub
from somart.core.values.json_codec import from_json, to_json
from tests.runtime.auth.served_programs import Served
from tests.runtime.policies.policy_diagnostics import reported
from tests.runtime.policies.stream_clients import clients_of
from tests.support.work import executed_lines

SERVED = """
cell A {
    on send(channels: Any) { publish("update", 1) [to channels] }
    on home(req: Request) [GET "/home", user] { sse("home:{req.user}") }
    on ws(req: Request, room: String) [user] {
        publish("joined", req.user) [to "room:{room}"]
        sse("room:{room}")
    }
}
"""


def test_an_event_costs_nothing_for_listeners_on_other_channels():
    async def cost(others):
        app, event = Served(SERVED).app, Event("update", (1,), to=frozenset(["home:ann"]))
        async with clients_of(app) as clients:
            for number in range(others):
                await clients.stream("/home", f"user{number}")
                await clients.socket(f"user{number}", f"room{number}")
            ann = await clients.stream("/home", "ann")
            await wait_all_tasks_blocked()
            lines = executed_lines(lambda: app.events.deliver([event]))
            woken = trio.lowlevel.current_statistics().tasks_runnable
            await wait_all_tasks_blocked()
            assert "event: update" in ann.text
        return lines, woken

    assert trio.run(cost, 30) == trio.run(cost, 1)


def test_a_socket_receives_the_event_of_the_message_that_subscribes_it():
    async def main():
        async with clients_of(Served(SERVED).app) as clients:
            rooms = {"ann": "red", "eve": "blue", "bob": "red"}
            sockets = [await clients.socket(user, room) for user, room in rooms.items()]
            await wait_all_tasks_blocked()
            return [[user for _, user in events] for events in sockets]

    assert trio.run(main) == [["ann", "bob"], ["eve"], ["bob"]]


def test_the_hub_forgets_the_channels_of_ended_subscriptions():
    hub = EventHub()
    with hub.subscribe(["a", "b"]) as feed, hub.subscribe():
        hub.choose(feed, ["b", "c"])
    hub.choose(feed, ["d"])
    assert hub._by_channel == {}


@pytest.mark.parametrize(
    ("channels", "message"),
    [
        (None, "takes a String or a List of Strings"),
        (["a", 7], "takes a String or a List of Strings, not 7"),
        ([str(number) for number in range(limits.EVENT_CHANNELS + 1)], "at most 10,000 channels"),
    ],
)
def test_invalid_channels_fail_the_call(channels, message):
    with pytest.raises(SomaError, match=message):
        trio.run(Served(SERVED).app.invoke, "A", "send", [channels])


@pytest.mark.parametrize("channels", [None, frozenset(), frozenset(["a", "b"])])
@pytest.mark.parametrize("rows", ["", '[["A.docs", "", {}]]'])
def test_an_event_survives_its_wire_form(channels, rows):
    event = Event("update", ({"id": 1},), True, rows=rows, to=channels)
    assert Event.of(*from_json(to_json(list(event.wire_form)))) == event


def test_an_event_with_channels_travels_in_the_gap_that_version_0_9_reads():
    name, content, _ = Event("update", ("secret",), to=frozenset(["home:ann"])).wire_form
    assert (name, content["args"], content["rows"]) == ("gap", [{}], NOBODY)


def codes(event, stream='sse("notice")', more=""):
    source = f"""cell A [user] {{
        memory {{ notices: Map<Int, String> [persistent]  tips: Map<Int, Int> [persistent] }}
        policy "own" for owner in notices {{ owner == caller.user }}
        policy "tips" [read, public] for tip in tips {{ true }}
        policy "no tips" [write] for tip in tips {{ false }}
        on add(req: Request, id: Int) [POST "/add"] {{
            notices.set(id, req.user)
            {event}
        }}
        on live(req: Request) [GET "/live"] {{ {stream} }}
        {more}
    }}"""
    return [diagnostic.code for diagnostic in reported(source)]


PRIVATE = 'publish("notice", id) [row notices[id]]'
TELL = "on _tell(name: String) { publish(name, 1) [caller] }"
PERSONAL = 'sse("inbox:{req.user}")'


@pytest.mark.parametrize(
    ("program", "expected"),
    [
        ((PRIVATE,), ["W299"]),
        (('publish("notice", id) [caller]',), ["W299"]),
        (("emit notice(id) [row notices[id]]",), ["W299"]),
        (('publish("notice", id)',), ["W257", "W299"]),
        ((PRIVATE, "sse()"), ["W299"]),
        ((PRIVATE, 'let name = "notice"  sse("other", name)'), ["W299"]),
        ((PRIVATE, "_open()", 'on _open() { sse("notice") }'), ["W299"]),
        ((PRIVATE, PERSONAL, "on ws(m: String) [events(notice)] { m }"), ["W299"]),
        ((PRIVATE, 'sse(req.query["topic"] ?? "")'), ["W299"]),
        (('publish("no{id}", id) [caller]',), ["W299"]),
        (('_tell("notice")', 'sse("notice")', TELL), ["W299"]),
        (('_tell(req.user)  publish("notice", 1) [public]', 'sse("notice", req.user)', TELL), []),
        (("emit seen(id) [caller]", "sse(req.user)", "} cell B { on seen(id: Int) { id }"), []),
        (('publish("notice", id) [public]',), []),
        (('publish("notice", id) [row tips[id]]',), []),
        (('publish("notice", id) [to "notice", row notices[id]]',), []),
        (('publish("inbox:{req.user}", id) [row notices[id]]', PERSONAL), []),
        (('publish("notice", id) [to "inbox:{req.user}", caller]', PERSONAL), []),
        (('publish("notice", id) [to "inbox:{req.user}", caller]',), ["W298"]),
        (('emit notice(id) [to ["a"] |> map(x => "inbox:{x}"), caller]',), ["W298"]),
        (('publish("notice", id) [to req.user, caller]',), []),
        (('publish("notice", id) [to id, caller]',), ["A370"]),
        (('publish("notice", id) [to [id], caller]',), ["A370"]),
        (('publish("notice", id) [to "notice", to "b", caller]',), ["E258"]),
        (('publish("notice", id) [to "notice", "b", caller]',), ["E258"]),
        (('publish("notice", id) [to "{next_id()}", caller]',), ["E258"]),
        (('progress("p", id) [to "a", caller]',), ["E258"]),
    ],
)
def test_check_reports_shared_channels_and_wrong_ones(program, expected):
    assert sorted(codes(*program)) == expected


@pytest.mark.parametrize("options", ['to ["b", "c"], public', "caller, to (x)", 'to "b", "c"'])
def test_the_formatter_keeps_to_as_a_keyword(options):
    source = f'cell A {{\n    on f() {{ publish("a", 1) [{options}] }}\n}}\n'
    assert format_text(source.replace("to ", "to   ").replace(", ", " ,")).text == source


@pytest.mark.parametrize(
    ("head", "has_channels"),
    [('publish("a", 1)', True), ("emit a(1)", True), ('progress("a", 1)', False)],
)
def test_an_editor_offers_to_for_events(head, has_channels):
    offered = annotations_at(f"cell A {{ on f() {{ {head} [")
    assert ("to" in offered, "row" in offered) == (has_channels, True)
