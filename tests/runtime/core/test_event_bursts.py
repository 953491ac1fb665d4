"""A subscriber is dropped for not reading, never for the size of a burst."""

import trio

from somart.core.base import limits
from somart.core.txn.event_hub import Event, EventHub


def test_one_transaction_may_publish_more_than_the_queue_holds():
    async def main():
        hub = EventHub(queue=10)
        with hub.subscribe() as feed:
            for _ in range(2):
                hub.deliver(Event("row", (n,)) for n in range(500))
                assert [(await feed.receive()).payload for _ in range(500)] == list(range(500))
            assert not feed.dropped

    trio.run(main)


def test_a_backlog_is_tolerated_only_for_a_while(monkeypatch):
    async def main():
        hub = EventHub()
        with hub.subscribe() as feed:
            for n in range(2 * limits.EVENT_BACKLOG):
                hub.deliver([Event("row", (n,))])
            assert not feed.dropped
            monkeypatch.setattr(limits, "EVENT_BACKLOG_SECONDS", -1)
            hub.deliver([Event("row", (0,))])
            assert feed.dropped

    trio.run(main)
