"""Garbage is collected while nobody types, and at the latest after some studies."""

import asyncio

from somac.lsp import tidying


def test_who_never_pauses_has_garbage_collected_all_the_same(monkeypatch):
    collected = []
    monkeypatch.setattr(tidying.gc, "collect", lambda: collected.append(True))
    one = tidying.Tidying()
    for _ in range(2 * tidying.MOST_STUDIES + 1):
        one.studied()
    assert len(collected) == 2


def test_keys_put_the_collection_off(monkeypatch):
    async def typing():
        done, collected = asyncio.Event(), []
        monkeypatch.setattr(tidying.gc, "collect", lambda: collected.append(done.set()))
        monkeypatch.setattr(tidying, "IDLE_SECONDS", 0)
        one = tidying.Tidying()
        for _ in range(5):
            one.typed()
        await done.wait()
        return collected

    assert len(asyncio.run(typing())) == 1
