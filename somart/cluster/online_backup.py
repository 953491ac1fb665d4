"""The backup of a running node: its memory at one commit, and ids that nobody has used."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

import trio

from ..backends.cluster_engine import ClusterEngine
from ..backends.eventual.remote_reads import await_response
from ..backends.sqlite.engine import StandaloneEngine
from ..protocols.wire.messages import BACKUP as BACKUP
from .backup import BackupSnapshot

if TYPE_CHECKING:
    from ..backends.engine import Engine
    from ..model.program_spec import ProgramSpec
    from ..protocols.replica.id_allocator import IdAllocator

KEEPER_SECONDS = 3.0
"""How long the keeper of the ids may take to hand out a block."""

ID_GAP = 1 << 20
"""How many ids are skipped after the last one known here when their keeper cannot be asked: more
than all other nodes together can have got meanwhile."""

_POLL_SECONDS = 0.02


async def backup_of(spec: ProgramSpec, engine: Engine, node: str) -> Iterator[bytes]:
    """Returns the pieces of a backup when all that it contains is durable. Raises SomaError, also
    when no node answers for a part of a sharded slot."""
    if isinstance(engine, StandaloneEngine):
        copy = BackupSnapshot(spec, engine, node)
    else:
        assert isinstance(engine, ClusterEngine)
        copy = BackupSnapshot(spec, engine.local, node, engine.shared, engine.order.revision)
        await _fetch_shards(engine, copy)
        known = set(engine.shared.ids.counters)
        for name in copy.counters:
            if name in known:
                copy.ids[name] = await _highest_id(engine.shared.ids, name)
    await engine.wait_durable(copy.ticket)
    return copy.chunks()


async def _fetch_shards(engine: ClusterEngine, copy: BackupSnapshot) -> None:
    """Adds the parts of sharded slots that lie on other nodes only. They are read a moment later
    than the rest."""
    remote = engine.elsewhere.remote
    for part in copy.parts:
        name = part.table.name
        if remote is not None and engine.sharded(part.table) and not remote.whole(name):
            part.take(
                await await_response(partial(remote.entries, name, True), engine.elsewhere.waiter)
            )


async def _highest_id(ids: IdAllocator, name: str) -> int:
    """The last id that any node may have used when the memory was copied. To learn it this node
    fetches a new block: the ids in it were unused at that time."""
    highest = ids.highest(name)
    if highest is not None:
        return highest
    before = ids.blocks_end(name)
    ids.fetch_block(name)
    with trio.move_on_after(KEEPER_SECONDS):
        while ids.blocks_end(name) == before:  # noqa: ASYNC110 — the ids know no event loop
            await trio.sleep(_POLL_SECONDS)
        return ids.blocks_end(name)
    return before + ID_GAP
