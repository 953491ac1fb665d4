"""Validates new constraints against the stored rows, in steps that survive a restart."""

import json
from collections.abc import Callable
from functools import partial
from itertools import compress
from time import monotonic
from typing import Any

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..executor.schema_tables import is_shared
from ..jobs.transactions import transact
from ..rules.constraint import Constraint
from ..rules.status import Status, advance, violations_text
from ..storage.fetching import gather
from ..storage.hints import hinted, yield_to_requests
from ..storage.interface import TRANSIENT, Reader
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT, drive, fetched
lazy from ..executor.app import App


class Validation:
    """The validation of one app. Any node may make the next step."""

    def __init__(self, app: App, log: Callable[[str], None]) -> None:
        assert app.rules is not None
        self._app, self._rules, self._log = app, app.rules, log
        self._sizes: dict[Constraint, int] = {}
        self._reported: dict[Constraint, str] = {}
        suspect_stored_rows(app)

    async def run(self) -> None:
        """Validate, and then watch for repairs and for what other nodes reset, until cancelled."""
        while True:
            began = trio.current_time()
            has_more = await self.step()
            took = trio.current_time() - began  # requests get at least as much time
            is_quiet = {one["state"] for one in self._rules.summaries()} <= {"holds", "validated"}
            pause = limits.VALIDATION_POLL_SECONDS * (5 if is_quiet else 1)
            await trio.sleep(took if has_more else max(pause, min(20 * took, 60)))

    async def step(self) -> bool:
        """Make one step for each constraint, and return whether any has rows left."""
        has_more, migrations = False, self._app.migrations
        if migrations and any(one["phase"] == "converting" for one in migrations.status.values()):
            return False  # the indexes of converted fields are unusable until it ends
        if migrations and any(x["phase"] == "backfilling" for x in migrations.status.values()):
            return False  # a new rule may need the rows that are still missing
        unchanged = await self._still_valid()
        for one in (one for one in self._rules.constraints if one not in unchanged):
            try:
                has_more |= await self._step(one)
            except SomaError as error:
                self._failed(one, error)
        return has_more

    async def _still_valid(self) -> list[Constraint]:
        """Return the validated constraints that nobody has reset, with one read for all."""
        valid = [constraint for constraint, status in self._rules.status.items() if status.is_valid]

        def load(reader: Reader) -> list[Status]:
            return gather(partial(self._load, constraint, reader) for constraint in valid)

        try:
            statuses = await hinted(self._app.engine, load)
        except SomaError:  # their own steps report it
            return []
        return list(compress(valid, (status.is_valid for status in statuses)))

    async def _step(self, one: Constraint) -> bool:
        if one.must_wait:
            return False
        run = partial(transact, self._app, self._app.top_level[0])
        before = status = await hinted(self._app.engine, partial(self._load, one))
        if self._app.deploy.is_open and is_shared(self._rules.table_of(one)) and not before.done:
            self._observe(one, before)
            return False  # another version may still write rows that violate it
        if not before.is_valid:
            # Reading and storing are separate, so that busy rows cannot fail the commit.
            status = await run(partial(self._advance, one, before))
            if status != before and not await run(
                partial(fetched, self._store, one, before, status)
            ):
                self._observe(one, before)
                return False  # another node is at it
            await yield_to_requests()
        self._observe(one, status)
        return not status.done

    def run_briefly(self) -> None:
        """Validate what is enforced for a short time, on a store that needs no event loop."""
        deadline = monotonic() + limits.VALIDATION_BLOCKING_SECONDS
        for one in (one for one in self._rules.constraints if one.enforced and one.is_suspect):
            if one.must_wait:
                continue
            try:
                with self._app.transaction():
                    self._advance_until(one, deadline)
            except SomaError as error:
                self._failed(one, error)

    def _advance_until(self, one: Constraint, deadline: float) -> None:
        before = status = self._load(one, CURRENT.get())
        while not status.is_valid and monotonic() < deadline:
            if (status := drive(self._advance(one, status), "a rule")).done:
                break
        self._observe(one, status)
        if status != before:
            self._store(one, before, status)

    def _failed(self, one: Constraint, error: SomaError) -> None:
        self._sizes[one] = 1
        if error.kind not in TRANSIENT:
            self._report(one, f"warning: {one.title} cannot be validated yet: {error}")

    async def _advance(self, one: Constraint, status: Status) -> Status:
        """Validate a page, and size the next one by the rows that this one has had to read."""
        transaction, size = CURRENT.get(), self._sizes.get(one, limits.RULE_FIRST_ROWS)
        self._sizes[one], before = max(1, size // 2), transaction.rows_read
        status = await advance(one, status, size)
        fitting = size * limits.VALIDATION_ROWS // max(transaction.rows_read - before, size)
        self._sizes[one] = max(1, min(4 * size, fitting))
        return status

    def _load(self, one: Constraint, reader: Reader) -> Status:
        entry = reader.get(self._rules.table_of(one), one.digest)
        stored: dict[str, Any] = {} if entry is None else json.loads(entry.value)
        return Status(**{name: stored[name] for name in Status._fields if name in stored})

    def _store(self, one: Constraint, before: Status, status: Status) -> bool:
        if self._load(one, CURRENT.get()) != before:
            return False
        entry = TableEntry(json.dumps(status._asdict()))
        CURRENT.get().write(self._rules.table_of(one), one.digest, entry)
        return True

    def _observe(self, one: Constraint, status: Status) -> None:
        self._rules.status[one] = status
        one.is_suspect = _is_stored(one) and not status.is_valid
        if status.done and status.violations:
            rows = violations_text(one, status, limits.RULE_LISTED_KEYS)
            self._report(one, f"warning: {one.title} does not hold for {rows}")
        elif status.done and self._reported.pop(one, ""):
            self._log(f"{one.title} now holds for the stored data")

    def _report(self, one: Constraint, line: str) -> None:
        if self._reported.get(one) != line:
            self._reported[one] = line
            self._log(line)


def suspect_stored_rows(app: App, is_copy: bool = False) -> None:
    """Expect old violations in stored rows, or in a copy of those, until they are validated."""
    if app.rules:
        for constraint in app.rules.constraints:
            constraint.is_suspect = is_copy or _is_stored(constraint)


def _is_stored(one: Constraint) -> bool:
    """Return whether another version of the program may have written a constraint's rows."""
    return any(x.durable or x.strong or x.remote or x.merges_increments for x in one.tables)
