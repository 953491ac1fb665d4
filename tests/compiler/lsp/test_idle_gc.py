"""Garbage is collected while the user is idle, or at the latest after several analyses."""

import asyncio

from somac.lsp import idle_gc


def test_garbage_is_collected_during_continuous_typing(monkeypatch):
    collected = []
    monkeypatch.setattr(idle_gc.gc, "collect", lambda: collected.append(True))
    one = idle_gc.IdleGcScheduler()
    for _ in range(2 * idle_gc.MOST_STUDIES + 1):
        one.analyzed()
    assert len(collected) == 2


def test_keystrokes_postpone_collection(monkeypatch):
    async def typing():
        done, collected = asyncio.Event(), []
        monkeypatch.setattr(idle_gc.gc, "collect", lambda: collected.append(done.set()))
        monkeypatch.setattr(idle_gc, "IDLE_SECONDS", 0)
        one = idle_gc.IdleGcScheduler()
        for _ in range(5):
            one.typed()
        await done.wait()
        return collected

    assert len(asyncio.run(typing())) == 1
