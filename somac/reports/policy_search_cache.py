"""Caches a search that has found no policy fault, with the calls that it has made of each handler.

After an edit, only the calls of the edited handlers run again. The search is repeated if one of
them has another outcome, so the result is always that of a search without the cache.
"""

from __future__ import annotations

import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterator, Sequence
from contextlib import suppress

from somart.core.errors import SomaError
from somart.core.storage.value_codec import decode, encode
from somart.core.validation.mismatch import TypeMismatch

from ..explore import SearchBudget
from ..explore.access_search import AccessResults, SearchRecord, find_faults, is_unaffected
from ..explore.call_journal import RecordedCall
from ..frontend.program import Program
from ..manifest import Manifest
from ..prove.digests import digest_of
from ..prove.slices import CodeSlice, handler_digests
from ..resolve.absence_checks import AbsenceCheck
from ..resolve.bodies import Body
from ..resolve.callgraph import call_graph
from ..resolve.jobs import job_calls
from ..resolve.policy_gaps import PolicyGaps
from ..verify.model_cache import ModelCache
from .search_cache import search_inputs

_DAMAGED = SomaError, TypeMismatch, LookupError, TypeError, ValueError, zlib.error


def cached_search(
    program: Program,
    manifest: Manifest,
    checks: Sequence[AbsenceCheck],
    gaps: PolicyGaps,
    budget: SearchBudget,
    cache: ModelCache,
) -> AccessResults:
    """Search for faults, unless an earlier search has found none and would run in the same way."""
    jobs = [job.node for job in job_calls(program)]
    shared = CodeSlice(program, _background(program), ()).digest, jobs
    key = f"policy search {digest_of(shared, search_inputs(program, manifest), budget.seconds)}"
    digests, entry = handler_digests(program), cache.results.get(key)
    with suppress(*_DAMAGED):
        if entry is not None:
            edited = {name for name, _ in digests.items() - dict(entry["handlers"]).items()}
            record, idle = _decoded(entry["search"])
            if is_unaffected(program, manifest, checks, gaps, record, edited):
                if edited:
                    cache.store(key, entry | {"handlers": digests})
                return AccessResults([], idle)
    results = find_faults(program, manifest, checks, gaps, budget)
    if results.record and not (results.examples or budget.pace.timed_out):
        with suppress(SomaError):  # An argument cannot be stored.
            cache.store(
                key, {"search": _encoded(results.record, results.idle), "handlers": digests}
            )
    return results


def _background(program: Program) -> Iterator[Body]:
    """Yield the jobs and timers, after whose edit the search is always repeated."""
    yield from (x for x in call_graph(program).bodies if x.is_entry and x.kind != "handler")
    yield from (x for job in job_calls(program) for x in (job.callee, job.done, job.failed) if x)


def _encoded(record: SearchRecord, idle: list[str]) -> str:
    """Return a search as a compressed string, whose checksum also reveals damage."""
    _, text = encode([record.inputs, [list(call) for call in record.calls], record.varied, idle])
    return b64encode(zlib.compress(text.encode())).decode()


def _decoded(search: str) -> tuple[SearchRecord, list[str]]:
    inputs, calls, varied, idle = decode("json", zlib.decompress(b64decode(search)).decode())
    return SearchRecord(inputs, [RecordedCall(*call) for call in calls], varied), idle
