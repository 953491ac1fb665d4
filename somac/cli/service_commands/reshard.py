"""`soma reshard`: adds and drains the databases of a sharded service."""

from collections.abc import Sequence

lazy import trio

lazy from somart.core.errors import SomaError
lazy from somart.core.node.database_url import DatabaseUrl
lazy from somart.postgres.database_checks import require_driver
lazy from somart.postgres.sharded.resharding import Resharding

from ..base.terminal import print_error, print_stderr, print_stdout, progress

_RESUME = "nothing is lost, and the service keeps working: run the same command again to resume"


class _Status:
    def __init__(self, work: Resharding) -> None:
        self._progress = work.progress

    def __str__(self) -> str:
        found = self._progress
        if not found.total:
            return "resharding"
        percent = min(99, 100 * found.scanned // found.total)
        return f"resharding: {percent}%, {found.moved:,} rows moved"


def reshard(
    url: DatabaseUrl,
    added: Sequence[DatabaseUrl],
    drained: Sequence[str],
    accepted: Sequence[str] = (),
) -> int:
    """Change the databases, or finish an interrupted change. Return the exit code."""
    work = None
    try:
        require_driver()
        work = Resharding(url, added, print_stderr)
        with progress(_Status(work)):
            placement = trio.run(work.run, drained, accepted)
    except (SomaError, ValueError) as error:
        print_error(f"resharding stopped: {error}")
        if work is not None and work.has_begun:
            print_stderr(_RESUME)
        return 1
    print_stdout(f"moved {work.progress.moved:,} rows" if work.has_begun else "nothing to move")
    for name, share in sorted(placement.current.ring.shares().items(), key=lambda one: int(one[0])):
        print_stdout(f"shard {name}  {share:6.1%}  {work.databases.shards[name].url}")
    if work.has_begun:
        print_stdout("from now on, start nodes with exactly these databases, in this order")
    return 0
