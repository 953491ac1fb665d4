"""How far the validation of a constraint has come, and the step that takes it further."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from ..base import limits
from ..storage.interface import KeyRange
from ..storage.rows import Key
from ..txn.transaction import CURRENT, fetched
from ..values import text
from .constraint import Check, Constraint, Source, Undecidable, for_all, sharing_aggregates

Violator = Sequence[Any]
"""The position of a pass, and the key of a row in it."""


class Status(NamedTuple):
    """The `rows` up to the key `after` in the pass at `position` have been validated.

    Of its `violations`, the first are `listed`. `undecided` says why a check was left out.
    """

    position: int = 0
    after: Key = None
    rows: int = 0
    violations: int = 0
    listed: Sequence[Violator] = ()
    undecided: str = ""
    done: bool = False

    @property
    def is_valid(self) -> bool:
        return self.done and not self.violations


def _passes(constraint: Constraint) -> list[tuple[Check, Source | None]]:
    """Return each check with each of its sources, and with None for the data as a whole."""
    return [(check, source) for check in constraint.checks for source in (*check.sources, None)]


async def advance(constraint: Constraint, status: Status, size: int) -> Status:
    """Validate up to `size` further rows or, after the last, see which ones have been repaired."""
    passes, end = _passes(constraint), status.rows + size
    if status.done:
        found = await problems(constraint, status)
        listed = [one for one, problem in zip(status.listed, found, strict=True) if problem]
        violations = status.violations - len(found) + len(listed)
        # Others may not have been listed, or have been written while it did not hold.
        return status._replace(violations=violations, listed=listed) if listed else Status()
    while status.position < len(passes) and status.rows < end:
        try:
            status = await _validate_page(passes, status, end - status.rows)
        except Undecidable as reason:
            status = status._replace(
                position=status.position + 1, after=None, undecided=str(reason)
            )
    return status._replace(done=status.position == len(passes))


async def _validate_page(
    passes: list[tuple[Check, Source | None]], status: Status, size: int
) -> Status:
    check, source = passes[status.position]
    if source is None:
        page = []
        keys = [None] if await check.overall_problem() else []
    else:
        page = await fetched(CURRENT.get().scan, source.table, KeyRange(status.after, limit=size))
        with sharing_aggregates():
            found = await for_all(lambda row: check.problem(source, *row), page)
        keys = [key for (key, _), problem in zip(page, found, strict=True) if problem]
    known = {key for at, key in status.listed if passes[at][1] == source}
    new = [[status.position, key] for key in keys if key not in known]
    is_full = len(page) == size
    return status._replace(
        position=status.position + (not is_full),
        after=page[-1][0] if is_full else None,
        rows=status.rows + len(page),
        violations=status.violations + len(new),
        listed=[*status.listed, *new][: limits.RULE_LISTED_KEYS],
    )


async def problems(constraint: Constraint, status: Status) -> list[str]:
    """Return the current problem of each listed row. They may quote rows, so none is stored."""
    return await for_all(partial(_problem, _passes(constraint)), status.listed)


async def _problem(passes: list[tuple[Check, Source | None]], violator: Violator) -> str:
    (check, source), key = passes[violator[0]], violator[1]
    try:
        if source is None:
            return await check.overall_problem()
        entry = await fetched(CURRENT.get().get, source.table, key)
        return "" if entry is None else await check.problem(source, key, entry)
    except Undecidable:
        return ""  # the next pass records the reason


def listed_rows(constraint: Constraint, status: Status) -> list[tuple[str, str]]:
    """Return the slot and key of each listed row. Both are empty for the data as a whole."""
    passes = _passes(constraint)
    rows = ((passes[at][1], key) for at, key in status.listed)
    return [(source.name, text(source.key(key))) if source else ("", "") for source, key in rows]


def violations_text(constraint: Constraint, status: Status, most: int) -> str:
    """Return which rows violate a constraint, with up to `most` keys."""
    rows = [row for row in listed_rows(constraint, status) if row[0]]
    count = status.violations - len(status.listed) + len(rows)
    if not count:
        return "the stored data as a whole"
    by_slot: dict[str, list[str]] = {}
    for slot, key in rows[:most]:
        by_slot.setdefault(slot, []).append(repr(key[: limits.RULE_KEY_CHARS]))
    keys = "; ".join(f"{slot} {', '.join(own)}" for slot, own in by_slot.items())
    text = f"{count:,} stored rows" if count > 1 else f"{count} stored row"
    if not keys:
        return text
    more = ", …" if count > min(most, len(rows)) else ""
    return f"{text}: {keys}{more}"


def summaries(known: Mapping[Constraint, Status]) -> list[dict[str, Any]]:
    """Return the `title`, `state` and `text` of each constraint. A proof is part of its rule."""
    proofs = {one.proves: one for one in known}
    found = []
    for one, status in known.items():
        if one.proves:
            continue
        state, words = _summary(one, status)
        if status.is_valid and (proof := proofs.get(one.title)):
            basis = next((x for x in proof.needs if not known[x].is_valid), proof)
            outcome, reason = _summary(basis, known[basis])
            if outcome == "validated" and not known[basis].undecided:
                state, words = "holds", "proved and checked" if one.enforced else "proved"
            else:
                state = "holds" if one.enforced else outcome.replace("violated", "unproved")
                reason = known[basis].undecided if outcome == "validated" else reason
                words = f"assumptions of its proof: {reason}"
                if one.enforced:
                    words = f"checked; {words}"
        found.append({"title": one.title, "state": state, "text": words})
    return found


def _summary(constraint: Constraint, status: Status) -> tuple[str, str]:
    if status.violations:
        is_secret = any(table.rules.encrypted for table in constraint.tables)
        rows = violations_text(constraint, status, 0 if is_secret else limits.RULE_SHOWN_KEYS)
        return "violated", f"violated by {rows}"
    if not status.done:
        return "validating", f"{status.rows:,} stored rows checked so far"
    if constraint.enforced:
        return "holds", "checked at each commit"
    return "validated", "held for the stored rows; later writes are not checked"
