"""A member's own data: the rows that its program has only begun to share."""

from collections.abc import Callable

import trio

from ...core.backends.sqlite.disk_health import storage_error
from .merge import RowMerge, declare_progress
from .peers import SharingGuard
from .set_aside import set_aside_rows
lazy from ...core.executor.app import App
lazy from ...core.node.options import ServeOptions
lazy from ...core.node.shutdown_signals import ShutdownController
lazy from ...core.protocols.wire.handshake import Hello
lazy from ...core.txn.program import ProgramSpec
lazy from ..engine import ClusterEngine


class OwnData:
    """Sets aside and merges a member's own rows.

    Create it before `engine` opens. Raises SomaError or OSError.
    """

    def __init__(self, spec: ProgramSpec, options: ServeOptions, engine: ClusterEngine) -> None:
        self._spec = spec
        self._despite_conflicts = options.cluster.local_data == "merge"
        self._engine = engine
        self._ledger = set_aside_rows(spec, options.data, self._despite_conflicts)
        if self._ledger.unmerged():
            declare_progress(engine)

    def guard(self, me: Hello) -> SharingGuard:
        """Return the check that rejects peers which disagree about what is shared."""
        return SharingGuard(self._spec, me)

    def warnings(self) -> list[str]:
        """Return what the operator should know about the rows that were merged."""
        return self._ledger.warnings()

    async def merge(
        self, app: App, log: Callable[[str], None], stopper: ShutdownController
    ) -> bool:
        """Share the rows that were set aside, and log the warnings. Raises SomaError.

        Returns False if the node is to stop first, which it may while it waits for a quorum.
        """
        if self._ledger.unmerged():
            async with trio.open_nursery() as waiting:

                async def give_up() -> None:
                    await stopper.wait(1)
                    waiting.cancel_scope.cancel()

                waiting.start_soon(give_up)
                await self._merge_all(app, log)
                waiting.cancel_scope.cancel()
            if stopper.requests:
                return False
        for warning in self.warnings():
            log(f"warning: {warning}")
        return True

    async def _merge_all(self, app: App, log: Callable[[str], None]) -> None:
        for record in self._ledger.unmerged():
            log(f"cluster: merging this node's own rows from '{self._ledger.data / record.folder}'")
            try:
                merge = RowMerge(app, self._engine, self._ledger, record)
                if line := await merge.run(self._despite_conflicts):
                    log(line)
            except OSError as error:
                raise storage_error(f"cannot merge this node's own rows: {error}") from error
