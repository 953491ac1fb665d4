"""A node's part in a deploy: prepare, serve side by side, complete (design/schemas.md)."""

import math
import os
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from itertools import takewhile

lazy import trio

from ..backends.sqlite.engine import StandaloneEngine
from ..base import limits
from ..errors import SomaError
from ..executor.deploy_link import Peer
from ..migrations.history import held_back
from ..storage.hints import hinted, yield_to_requests
from ..txn.transaction import CURRENT
from .check import Log, SchemaCheck, SchemaMismatch
from .deploy_record import DeployRecord
from .grace_period import GracePeriod
from .model import Schema
lazy from ..executor.app import App
lazy from .coexistence import needs_downtime
lazy from .start_hook import StartHook

PREPARING, SIDE_BY_SIDE, COMPLETING = "preparing", "side by side", "completing"
COMPLETE, FENCED = "complete", "fenced"
_COMMAND = "`soma cluster complete`"
_VARIABLE = "SOMA_COMPLETE_AFTER"
_BUILDING = "indexes are being built"


def _grace_seconds(app: App) -> float:
    """Return the grace period, which is infinite if only a command completes a deploy."""
    serve, given = app.spec.manifest.serve, os.environ.get(_VARIABLE, "")
    if (given or serve.complete) == "manual":
        return math.inf
    with suppress(ValueError):
        if (seconds := float(given or serve.complete_after or limits.DEPLOY_GRACE_SECONDS)) > 0:
            return seconds
    raise SomaError(f"{_VARIABLE} must be a number of seconds above 0 or `manual`, not {given!r}")


class Deploy:
    """Call `prepare` before the app serves, and `watch` while it does. Raises SomaError."""

    def __init__(self, app: App, log: Log) -> None:
        self._app, self._log, self._link = app, log, app.deploy
        self.check = SchemaCheck(app, log)
        self._version = self.check.version
        self._grace = GracePeriod(_grace_seconds(app))
        self._record = DeployRecord()
        self._peers: Sequence[Peer] | None = ()
        self._schemas: dict[str, Schema] = {}
        self._downtimes: dict[str, bool] = {}
        """Those of the other versions that this one must leave able to serve."""
        self._misfits, self._retry_at = "", -math.inf
        self._logged = ""
        self._must_rewrite = self._is_published = False
        self._link.is_open, self._link.complete = self.check.is_shared, self.complete

    async def prepare(self, hook: StartHook | None = None) -> None:
        """Return once the stored data lets the app serve. Raises SchemaMismatch."""
        await self.check.join()
        while self.check.is_shared:
            await self._observe()
            migration = await self._blocking_migration()
            if migration or self._peers is None:
                await self._step(migration)
            if not (self._link.is_open and (migration or self._peers is None)):
                break
            if self._version not in self._record.versions:
                await self.check.join()
            obstacle = self._app.loops.obstacles.get(self, "")
            with self._app.startup.busy(obstacle, 0) if obstacle else nullcontext():
                await trio.sleep(limits.DEPLOY_POLL_SECONDS)
        await self.check.rewrite_rows(hook)
        self._app.loops.obstacles.pop(self, None)

    async def build_indexes(self) -> None:
        """Return once no query has to wait for an index."""
        engine = getattr(self._app.engine, "local", self._app.engine)
        with self._app.startup.busy(_BUILDING, limits.START_HOLD_SECONDS):
            if self._link.build_indexes is not None:
                await self._link.build_indexes(lambda progress: self._show(PREPARING, progress))
            if isinstance(engine, StandaloneEngine):
                await self._build_local_indexes(engine)
        self._app.loops.obstacles.pop(self, None)

    async def _build_local_indexes(self, engine: StandaloneEngine) -> None:
        began = trio.current_time()
        with suppress(SomaError):  # the engine reports a damaged file
            while engine.build_indexes_some():
                if trio.current_time() - began > limits.DEPLOY_POLL_SECONDS:
                    self._show(PREPARING, _BUILDING, logs=False)  # the engine logs its builds
                    began = math.inf
                await yield_to_requests()

    async def watch(self, task_status: trio.TaskStatus[None]) -> None:
        """Follow the deploys until cancelled, and complete this version's when it is due."""
        if self._record.versions or not self.check.is_shared:  # else there may be no quorum yet
            await self.poll()
        task_status.started()
        while self.check.is_shared or self._has_policies:
            pause = (
                limits.DEPLOY_POLL_SECONDS
                if self._link.is_open
                else limits.DEPLOY_IDLE_POLL_SECONDS
            )
            await trio.sleep(pause)
            await self.poll()

    async def poll(self) -> None:
        """Take one step of `watch`."""
        if not self.check.is_shared:
            return await self._compare_with_peers()
        try:
            await self._observe()
            await self._step()
            if self._must_rewrite and not self._link.is_open:
                await self.check.rewrite_rows()
                self._must_rewrite = False
            await self._publish()
        except SomaError as error:
            self._grace.interrupt()
            if self._record.is_open:
                self._show(SIDE_BY_SIDE, f"the grace period starts again: {error}", logs=False)

    async def _compare_with_peers(self) -> None:
        """Without shared state nothing waits for the completion, but old policies still count."""
        self._peers = await self._link.census() if self._has_policies else ()
        obstacle = self._other_nodes()
        self._show(SIDE_BY_SIDE if obstacle else COMPLETE, obstacle)

    @property
    def _has_policies(self) -> bool:
        return self._app.policies is not None

    async def _publish(self) -> None:
        """Replace the SQL views whenever this becomes the only version that runs.

        With a new migration, rows keep their old form until the completion, and so do the views.
        """
        is_sole = self._record.admits(self._version) and not self._obstacle()
        is_sole &= all(
            old.migrations == self.check.schema.migrations for old in self._schemas.values()
        )
        if is_sole and not self._is_published and self._link.publish is not None:
            await self._link.publish()
        self._is_published = is_sole

    async def complete(self, force: bool = False) -> str:
        """Complete the deploy now, and return a line for the operator."""
        while self.check.is_shared:
            await self._observe()
            if self._version not in self._record.versions:
                raise SomaError(f"version {self._version} is not admitted: restart it to deploy it")
            if not self._record.is_open:
                break
            if not force and (obstacle := self._obstacle()):
                raise SomaError(f"not completed, because {obstacle}; --force overrides that")
            try:
                await self.check.complete(self._record)
            except SchemaMismatch as error:
                raise SomaError(f"not completed, because {_misfits(error)}") from None
        if not self.check.is_shared:
            await self._compare_with_peers()
            if obstacle := self._other_nodes():
                raise SomaError(f"not completed, because {obstacle}: stop those nodes")
        self._show(COMPLETE)
        return f"the deploy of version {self._version} is complete"

    async def _observe(self) -> None:
        """Read the record, and only then the nodes: one that starts later changes the record."""
        check, before = self.check, self._record
        if not self._link.is_open and await hinted(self._app.engine, check.deploy_record) == before:
            return
        record = await check.transact(lambda: check.deploy_record(CURRENT.get()))
        peers = await self._link.census() if record.is_open else ()
        earlier = takewhile(lambda version: version != self._version, record.versions)
        alive = {*record.versions[:1], *(peer.version for peer in peers or () if peer.is_alive)}
        protected = [
            version for version in earlier if version in alive and record.admits(self._version)
        ]
        if record != before or protected != [*self._schemas]:
            self._schemas = await check.transact(lambda: self._load(protected))
        if record != before:
            await check.admit_runs()
        if record.versions != before.versions:
            self._grace.interrupt()
        self._record, self._peers, self._link.serial = record, peers, record.serial
        self._link.is_open = [*record.versions] != [self._version]
        self._must_rewrite |= self._link.is_open

    def _load(self, protected: list[str]) -> dict[str, Schema]:
        self.check.versions.protected = protected
        self.check.versions.load(CURRENT.get())
        return self.check.deploys.schemas(CURRENT.get(), protected)

    async def _blocking_migration(self) -> str:
        """Return the title of a migration with which the app cannot serve beside the others."""
        if self._app.migrations is None or not self._link.is_open:
            return ""
        for cell, (fence, _) in (
            await self.check.transact(self._app.migrations.read_fences)
        ).items():
            held = held_back(cell.migrations.values(), fence.started)
            known = (
                schema.migrations.get(cell.cell.soma_path, 0) for schema in self._schemas.values()
            )
            common = max(fence.started, min(known, default=0))
            if cell.is_shared:
                for number, migration in cell.migrations.items():
                    if number > common and not (migration.is_rolling or migration in held):
                        return f"migration {number} of {cell.cell.soma_name}"
        return ""

    def _others(self) -> list[Peer]:
        """Return the nodes of other versions. One that is still starting has named none."""
        return [peer for peer in self._peers or () if peer.version != self._version]

    def _other_nodes(self) -> str:
        alive = sorted({peer.name for peer in self._others() if peer.is_alive})
        return f"another version runs on {', '.join(alive)}" if alive else ""

    def _obstacle(self) -> str:
        """Return what keeps the deploy from completing, or ""."""
        if others := self._other_nodes():
            return others
        if self._app.migrations:
            for status in self._app.migrations.status.values():
                if status["phase"] == "failed" and status["rollback"]:
                    return f"migration {status['number']} of {status['cell']} cannot convert a row"
        return self._app.start_failure

    async def _step(self, migration: str = "") -> None:
        """Complete the deploy if it is due. With a blocking `migration`, the app is waiting."""
        if self._version not in self._record.versions:
            return self._show(FENCED if self._record.versions else PREPARING)
        if not self._record.is_open:
            return self._show(COMPLETE)
        is_limited = any(map(self._needs_downtime, self._schemas))
        now = trio.current_time()
        left = self._grace.remaining(now, self._others(), is_limited or bool(migration))
        if obstacle := self._obstacle():
            self._grace.interrupt()
        elif now < self._retry_at:
            obstacle = self._misfits
        if obstacle or (left and self._peers is not None):
            waits = f"it completes in {left:.0f} s, or by" if left < math.inf else "it waits for"
            detail = obstacle or f"{waits} {_COMMAND}"
            if migration:
                detail = f"{migration} needs downtime; {detail}"
            return self._show(PREPARING if migration else SIDE_BY_SIDE, detail)
        self._show(COMPLETING, logs=False)
        try:
            if await self.check.complete(self._record):
                self._show(COMPLETE)
        except SchemaMismatch as error:
            if migration or self._peers is None:
                raise
            self._misfits = _misfits(error)
            self._retry_at = trio.current_time() + limits.DEPLOY_RETRY_SECONDS
        await self._observe()

    def _needs_downtime(self, other: str) -> bool:
        """Compare this version with another once, because that takes longer than a poll."""
        if other not in self._downtimes:
            self._downtimes[other] = needs_downtime(self._schemas[other], self.check.schema)
        return self._downtimes[other]

    def _show(self, phase: str, detail: str = "", logs: bool = True) -> None:
        """Publish the status, and log it if more than a number has changed."""
        peers = [Peer(self._app.node or "this node", self._version), *(self._peers or ())]
        nodes: dict[str, list[str]] = {version: [] for version in self._record.versions}
        for peer in (peer for peer in peers if peer.is_alive):
            nodes.setdefault(peer.version or "unknown", []).append(peer.name)
        is_open = phase == SIDE_BY_SIDE or (self._record.is_open and phase != COMPLETE)
        self._link.status = {
            "phase": phase,
            "version": self._version,
            "detail": detail,
            "versions": nodes if is_open else {},
        }
        self._app.loops.obstacles[self] = detail if phase == PREPARING else ""
        line = f"deploy of version {self._version}: {phase}"
        if detail:
            line += f"; {detail}"
        words = "".join(filter(str.isalpha, line))
        if (
            logs
            and words != self._logged
            and (self._logged or phase in (SIDE_BY_SIDE, FENCED) or detail)
        ):
            self._logged = words
            self._log(line)


def _misfits(error: SchemaMismatch) -> str:
    return f"stored rows do not fit this version: {'; '.join(map(str, error.findings))}"
