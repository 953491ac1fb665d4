"""The parts of an `all` step: a window of jobs, and pages with the rest and with the outcomes.

No transaction therefore writes a row for each part. A waiting part is stored as its differences
from the first one, so an argument that all parts share is stored once.
"""

import heapq
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import NamedTuple

from ..base import limits
from ..base.key_digest import key_digest
from ..storage.fetching import gather
from ..storage.value_codec import encode, storable
from ..txn.outbox.job_outbox import WITHDRAWN, Job, decode_job
from ..values import Value
from ..values.file_references import described_text
from .part_pages import Page, PageWriter, packed, values_in
from .run_jobs import RunJobs
from .run_table import RunRecord, RunTable, key_beside

_PROGRESS, _FIRST = "parts", "first"
_WAITING, _ITEMS, _OUTCOMES = "waiting", "items", "outcomes"
_due = itemgetter(0)


class _Progress(NamedTuple):
    """The numbers of a fan-out's pages, and the `latest` outcomes, which fill no page yet.

    `waiting` parts are in the pages from `next_page` on. `window` is the most that are jobs.
    """

    window: int = 0
    waiting: int = 0
    next_page: int = 0
    waiting_pages: int = 0
    item_pages: int = 0
    outcome_pages: int = 0
    latest: Mapping[str, Value] = frozendict()


class _Occurrences:
    """Counts digests in about 8 bytes each, where a `Counter` would take over 100."""

    def __init__(self) -> None:
        self._buckets: defaultdict[str, bytearray] = defaultdict(bytearray)
        self._repeats = Counter[str]()

    def add(self, digest: str) -> int:
        """Return how often a hexadecimal digest has been added, including this time."""
        bucket, entry = self._buckets[digest[:3]], bytes.fromhex(digest)
        if entry not in bucket:
            bucket += entry
            return 1
        self._repeats[digest] += 1
        return self._repeats[digest] + 1


class NewParts:
    """The parts that a transaction creates in the round with `round_key`.

    Each is its due time, its name, and the fields and arguments in which it differs from `first`.
    Full pages are written at once, so a limit on the transaction's size stops the loop early.
    """

    def __init__(self, fan_out: FanOut, round_key: str, first: Job) -> None:
        self.round_key, self.first = round_key, first
        wanted = max(limits.PARTS_AS_JOBS, first.policy.at_once + limits.PARTS_PER_PAGE)
        self.window = max(2, min(wanted, limits.PART_JOB_BYTES // len(encode(first.args)[1])))
        """How many of them may be jobs at a time."""
        self.parts = fan_out.writer(_WAITING, _page_length(self.window), order=_due)
        self.items = fan_out.writer(_ITEMS, limits.PARTS_PER_PAGE)
        self._names = _Occurrences()
        self._unnamed: list[Value] = []

    def add(self, job: Job) -> None:
        first = self.first
        names = (x for x in ("by", "fair", "audience") if getattr(job, x) != getattr(first, x))
        part: list[Value] = [job.due, ""]
        for name in names:
            part += name, getattr(job, name)
        for position, (value, shared) in enumerate(zip(job.args, first.args, strict=True)):
            if value is not shared and encode(value) != encode(shared):
                part += position, value
        self._unnamed = part

    def name_last(self, item: Value) -> None:
        """After a restore, an item must get its own key again, even at another position."""
        name = key_digest(described_text(item), 8)
        self._unnamed[1] = f"{name}{self._names.add(name)}"
        self.parts.add(self._unnamed)


def _page_length(window: int) -> int:
    return min(limits.PARTS_PER_PAGE, window // 2)


def _job_of(first: Job, part: list[Value]) -> Job:
    own = dict(zip(part[2::2], part[3::2], strict=True))
    args = [own.pop(position, shared) for position, shared in enumerate(first.args)]
    return replace(first, args=args, due=part[0], **own)


class FanOut:
    """The parts of the step that a run is at. Reads may raise `NotFetched`."""

    def __init__(self, table: RunTable, jobs: RunJobs, run: Value, record: RunRecord) -> None:
        self._table, self._jobs, self._record = table, jobs, record
        self._key = partial(key_beside, run)

    def _progress(self) -> _Progress:
        return _Progress(*self._table.get(self._key(_PROGRESS)) or ())

    def _save(self, progress: _Progress) -> None:
        self._table.put(self._key(_PROGRESS), [*progress])

    def _put_page(self, kind: str, number: int, page: Page) -> None:
        self._table.put(self._key(kind, number), page)

    def writer(
        self, kind: str, length: int, order: Callable[[Value], int] | None = None
    ) -> PageWriter:
        return PageWriter(partial(self._put_page, kind), length, order)

    def _load(self, kind: str, count: int) -> list[Page]:
        return gather(partial(self._table.get, self._key(kind, number)) for number in range(count))

    def _enqueue(self, first: Job, parts: Iterable[list[Value]]) -> None:
        for part in parts:
            self._jobs.enqueue(_job_of(first, part), self._record, "call", part[1])

    @property
    def has_begun(self) -> bool:
        return self._progress().window > 0

    def begin(self, new: NewParts) -> None:
        """Enqueue the parts that are due first, and store the others."""
        pages = (*self._load(_WAITING, new.parts.count), new.parts.last_page)
        parts = heapq.merge(*map(values_in, pages), key=_due)
        self._enqueue(new.first, islice(parts, new.window))
        writer, waiting = self.writer(_WAITING, _page_length(new.window)), 0
        for part in parts:
            writer.add(part)
            waiting += 1
        if waiting:
            self._table.put(self._key(_FIRST), new.first.row())
        waiting_pages = writer.finish()
        for number in range(waiting_pages, new.parts.count):
            self._table.delete(self._key(_WAITING, number))
        self._save(_Progress(new.window, waiting, 0, waiting_pages, new.items.finish()))

    def report(self, index: int, outcome: list[Value], pending: int, handler: str) -> None:
        """Store a part's result and error, and refill the window with jobs of `handler`."""
        progress = self._progress()
        latest = dict(sorted({**progress.latest, str(index): storable(outcome)}.items()))
        if len(encode(latest)[1]) >= limits.OUTCOME_PAGE_BYTES:
            self._put_page(_OUTCOMES, progress.outcome_pages, packed(latest))
            progress, latest = progress._replace(outcome_pages=progress.outcome_pages + 1), {}
        room = progress.window - (pending - progress.waiting)
        if progress.waiting and room >= _page_length(progress.window):
            first, parts = self._take_page(progress.next_page, handler)
            self._enqueue(first, parts)
            waiting = progress.waiting - len(parts)
            progress = progress._replace(waiting=waiting, next_page=progress.next_page + 1)
        self._save(progress._replace(latest=latest))

    def _take_page(self, number: int, handler: str) -> tuple[Job, list[Value]]:
        keys = self._key(_FIRST), self._key(_WAITING, number)
        first, page = gather(partial(self._table.get, key) for key in keys)
        self._table.delete(keys[1])
        job = replace(decode_job(first), handler=handler)  # a migration may rename it
        return job, [*values_in(page)]

    def withdraw(self, handler: str) -> int:
        """Drop the waiting parts, and return how many will therefore report no outcome.

        One of them fails as cancelled, so that the step fails even if all its jobs succeed.
        """
        progress = self._progress()
        if not progress.waiting:
            return 0
        first, parts = self._take_page(progress.next_page, handler)
        self._enqueue(replace(first, cancelled=WITHDRAWN), parts[:1])
        self._save(progress._replace(waiting=0))
        return progress.waiting - 1

    def outcomes(self) -> Iterator[tuple[int, list[Value]]]:
        """Yield the index of each part that has ended, with its result and its error."""
        progress = self._progress()
        for page in (*self._load(_OUTCOMES, progress.outcome_pages), [progress.latest]):
            for outcomes in values_in(page):
                yield from ((int(index), outcome) for index, outcome in outcomes.items())

    def items(self) -> list[Value]:
        pages = self._load(_ITEMS, self._progress().item_pages)
        return [*values_in(page) for page in pages]

    def delete(self) -> None:
        progress = self._progress()
        pages = {
            _WAITING: range(progress.next_page, progress.waiting_pages),
            _ITEMS: range(progress.item_pages),
            _OUTCOMES: range(progress.outcome_pages),
        }
        keys = [self._key(kind, number) for kind, numbers in pages.items() for number in numbers]
        for key in (*keys, self._key(_FIRST), self._key(_PROGRESS)):
            self._table.delete(key)
