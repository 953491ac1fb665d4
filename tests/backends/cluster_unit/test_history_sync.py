"""Entity histories are replicated together with the states."""

from pathlib import Path

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import SomaError
from somart.core.protocols.wire.messages import VersionWire, Write, _Message
from somart.core.storage.entities import KEEP, HistoryRecord
from tests.backends.cluster_unit.cluster_cells import EngineNode, ManualClock

NAMES = "abc"
DEEDS = st.one_of(
    st.tuples(st.sampled_from(NAMES), st.sampled_from(["o1", "o2"])),
    st.tuples(st.sampled_from(NAMES), st.sampled_from(NAMES).map(str.upper)),
)


class EarlierWrite(_Message, frozen=True):
    """`Write` as nodes of the 0.0 preview know it."""

    table: str
    key: str
    version: VersionWire
    kind: str | None
    value: str
    written: int = 0
    expires: int = 0


def history(node: EngineNode, entity: str) -> list[HistoryRecord]:
    return node.app.Shop.soma_bound[0].entities.past.of(entity, node.engine.clock())


def move(node: EngineNode, entity: str) -> None:
    for state in ("paid", "sent"):
        try:
            node.call("move", entity, state)
        except SomaError:
            continue
        return


def stream(node: EngineNode, other: EngineNode) -> list[tuple[str, str]]:
    """Gives another node all batches, again or not; says which histories that one lacks then."""
    return [one for batch in node.batches for one in other.replica.merge(batch).lacking]


@settings(deadline=None, max_examples=25)
@given(st.lists(DEEDS, max_size=20), st.sampled_from([EngineNode.notify, stream]))
def test_histories_converge(actions: list[tuple[str, str]], notify) -> None:
    clock = ManualClock()
    nodes = {name: EngineNode(name, clock=clock) for name in NAMES}
    for number, (name, action) in enumerate(actions):
        clock.now += number % 2
        if action.isupper():
            (notify if number % 3 else EngineNode.notify)(nodes[name], nodes[action.lower()])
        else:
            move(nodes[name], action)
    for _ in NAMES:
        for one in nodes.values():
            for other in nodes.values():
                notify(one, other)
    for entity in ("o1", "o2"):
        first, *others = (history(node, entity) for node in nodes.values())
        assert others == [first, first]
        if first:
            assert first[-1].state == nodes["a"].app.Shop.soma_bound[0].table.entry(entity).value
        assert len(first) <= KEEP


def test_history_order_survives_a_slow_clock() -> None:
    node, late = EngineNode("a"), EngineNode("b")
    node.clock.now += 5_000
    move(node, "o1")
    assert stream(node, late) == []
    move(late, "o1")
    told = [(step.at - late.clock.now, step.state) for step in history(late, "o1")]
    assert told == [(5_000, "paid"), (0, "sent")]


def test_a_batch_reveals_a_missed_transition() -> None:
    node, other = EngineNode("a"), EngineNode("b")
    move(node, "o1")
    move(node, "o1")
    del node.batches[0]
    assert stream(node, other) == [("Shop.#machine.order", "o1")]
    assert history(other, "o1") == history(node, "o1")[1:]


def test_a_history_that_came_from_another_node_is_stored(tmp_path: Path) -> None:
    node, other = EngineNode("a"), EngineNode("b", tmp_path)
    node.call("move", "o1", "paid")
    node.notify(other)
    other.close()
    again = EngineNode("b", tmp_path)
    assert history(again, "o1") == history(node, "o1") != []
    again.close()


def test_nodes_with_and_without_histories_interoperate() -> None:
    node, other = EngineNode("a"), EngineNode("b")
    node.call("move", "o1", "paid")
    [[write]] = node.batches
    earlier = msgspec.msgpack.decode(msgspec.msgpack.encode(write), type=EarlierWrite)
    assert (earlier.key, earlier.kind, earlier.value) == ("o1", "string", "paid")
    back = msgspec.msgpack.decode(msgspec.msgpack.encode(earlier), type=Write)
    assert other.replica.merge([back]).applied == 1
    assert other.app.Shop.soma_bound[0].table.entry("o1").value == "paid"
    assert history(other, "o1") == []
