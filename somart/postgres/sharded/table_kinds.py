"""Changes the kinds of tables in the placement to those that a starting program declares.

Rows are always found by the stored placement, so a table that cannot change at once is only slower
than its program expects.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from ...core.backends.placement import IN_FIRST, REFERENCE, SHARDED
from ...core.base import limits
from ...core.errors import SomaError
from ...core.storage.interface import Conflict
from ..store.batches.member import Member, Outcome
from ..store.cached.ranges import AnyRowRead
lazy from .databases import Databases

MOVABLE = frozenset({(IN_FIRST, SHARDED), (SHARDED, IN_FIRST), (IN_FIRST, REFERENCE)})
"""The changes of kind that resharding can make to a table with rows."""

_WHERE = {IN_FIRST: "in the first database", SHARDED: "sharded", REFERENCE: "in every database"}


async def declare_kinds(
    databases: Databases, kinds: Mapping[str, str], notify: Callable[[str], None]
) -> None:
    """Give their kinds to the tables whose rows need not move, and warn of the others."""
    for _ in range(limits.COMMIT_RUNS):
        try:
            await _change_kinds(databases, kinds)
            break
        except Conflict:
            await databases.refresh(databases.placement.members)
        except SomaError as error:
            notify(f"warning: the placement of tables was not updated: {error.message}")
            return
    for name, kind in kinds.items():
        if (stored := databases.placement.final.kind(name)) != kind:
            movable = (stored, kind) in MOVABLE
            fix = "run `soma reshard`" if movable else "restore a backup into new databases"
            notify(
                f"warning: '{name}' stays {_WHERE[stored]}, since it has rows: {fix} to move them"
            )


async def _change_kinds(databases: Databases, kinds: Mapping[str, str]) -> None:
    old = databases.placement
    changed = {name: kind for name, kind in kinds.items() if old.final.kind(name) != kind}
    reads: dict[str, dict[str, AnyRowRead]] = {}
    if changed and len(old.members) > 1:
        for name in old.members:
            shard = databases.get(name)
            reads[name] = {table: AnyRowRead(shard.tables[table]) for table in changed}
            await shard.fetcher.fetch((), list(reads[name].values()))
            changed = {
                table: kind for table, kind in changed.items() if not reads[name][table].found
            }
    if changed:
        members = {
            name: Member({}, [found[table] for table in changed], Outcome())
            for name, found in reads.items()
        }
        target = old.target and old.target.with_tables(changed)
        current = old.current.with_tables(changed)
        new = replace(old, number=old.number + 1, current=current, target=target)
        await databases.change(old, new, members)
