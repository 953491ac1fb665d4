"""Detects a shard that is older than the others, as after a restore of only that database.

Soon after writing to a shard, a process increments that shard's position and then copies it to the
other shards. A shard whose own position is below a copy has therefore lost commits. Positions are
the rows `position NAME` of soma.meta.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from ...core.errors import SomaError
from ...core.node.database_url import DatabaseUrl
from ..store.connections.connection import BEGIN, COMMIT, GUARD, Blocking, Statement
from .participants import Shard

_READ = Statement(
    "select substr(name, 10), value::bigint from soma.meta "
    f"where name like 'position %' and {GUARD}"
)
_DURABLY = Statement("select soma.lock('{}', '{}')")
"""Overrides `synchronous_commit = off`, with which a crash could undo a copied position."""
_INCREMENT = """insert into soma.meta as m values ('position ' || $1::text, '1')
on conflict (name) do update set value = m.value::bigint + 1 returning value::bigint"""
_RAISE = """insert into soma.meta as m
select 'position ' || shard, at from unnest($1::text[], $2::bigint[]) w(shard, at) order by 1
on conflict (name) do update set value = greatest(m.value::bigint, excluded.value::bigint)"""

_STALE = (
    "the database {url} is older than the other shards: shard {name} has lost commits, so "
    "cross-shard transactions may be half applied; restore all shards from one `soma backup`, or "
    "accept the loss with `soma reshard --accept-stale {name}`"
)


def require_current(connections: Mapping[str, Blocking], urls: Mapping[str, DatabaseUrl]) -> None:
    """Raise SomaError if a shard is stale. The connections must not hold snapshots."""

    def read(name: str) -> dict[str, int]:
        return dict(connections[name].execute(_READ.sql.encode()).fetchall())

    copies = [read(name) for name in connections]
    for name in connections:
        if read(name).get(name, 0) < max(copy.get(name, 0) for copy in copies):
            raise SomaError(_STALE.format(url=urls[name], name=name))


class Positions:
    """Compares and advances the positions of the reachable `shards`. Their feeds report outages."""

    def __init__(
        self, shards: Callable[[], Sequence[Shard]], notify: Callable[[str], None]
    ) -> None:
        self._shards = shards
        self._notify = notify
        self._highest: dict[str, int] = {}
        self._recorded: dict[Shard, int] = {}
        """The value of `Committer.writes` that each shard's position covers."""

    async def check(self, *opening: Shard) -> None:
        """Set or clear `Shard.stale`, also of shards that are not in use yet."""
        own: dict[Shard, int] = {}
        for shard in (*self._shards(), *opening):
            with suppress(SomaError):
                own[shard] = await self._read(shard)
        for shard, position in own.items():
            expected = self._highest.get(shard.name, 0)
            with suppress(SomaError):
                # Only a position that is read after the copy proves a loss.
                if position >= expected or await self._read(shard) >= expected:
                    shard.stale = ""
                elif not shard.stale:
                    shard.stale = _STALE.format(url=shard.url, name=shard.name)
                    self._notify(f"error: {shard.stale}")

    async def _read(self, shard: Shard) -> int:
        found: dict[str, int] = dict((await shard.pool.run(_READ))[0])
        for name in found.keys() - {shard.name}:
            self._highest[name] = max(found[name], self._highest.get(name, 0))
        return found.get(shard.name, 0)

    async def advance(self) -> None:
        """Advance the shards that this process has written to since the last call."""
        written = [s for s in self._shards() if s.committer.writes > self._recorded.get(s, 0)]
        if not written:
            return
        await self.check()  # an increment could hide that a shard is behind
        positions: dict[str, int] = {}
        for shard in (shard for shard in written if not shard.stale):
            writes, increment = shard.committer.writes, Statement(_INCREMENT, (shard.name,))
            with suppress(SomaError):
                results = await shard.pool.run(BEGIN, _DURABLY, increment, COMMIT)
                positions[shard.name], self._recorded[shard] = results[2][0][0], writes
        for shard in self._shards():
            if copies := {name: at for name, at in positions.items() if name != shard.name}:
                with suppress(SomaError):
                    await shard.pool.execute(_RAISE, [*copies], [*copies.values()])

    async def accept(self, shard: Shard) -> None:
        """Declare that a stale shard is current. Raises SomaError."""
        await shard.pool.execute(_RAISE, [shard.name], [self._highest.get(shard.name, 0)])
        shard.stale = ""
