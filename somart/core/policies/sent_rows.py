"""Notices when the client of a download loses its right to rows that it has received.

Later pages would silently lack the rest of such rows. One witness stands for all rows that the read
policies cannot tell apart, such as those of a team. Beyond a limit, the witnesses are a sample.
"""

from collections.abc import Collection, Iterable
from functools import partial
from operator import itemgetter

from ..base import limits
from ..storage.fetching import gather
from ..storage.rows import Item, Key, TableEntry
from ..txn.transaction import CURRENT
from ..values import Value
from .rights import current_caller
lazy from .slot_policy import SlotPolicy

_Witness = tuple["SlotPolicy", Item]


class SentRows:
    """The witnesses of one download. Methods may raise `NotFetched`, and can then be repeated."""

    def __init__(self, policies: Iterable[SlotPolicy]) -> None:
        self._policies = list(policies)
        self._witnesses: dict[str, _Witness] = {}
        self._is_sample = False

    def note_page(self) -> None:
        """Add witnesses for the rows that the current transaction has tracked."""
        new: dict[str, _Witness] = {}
        for policy in (policy for policy in self._policies if policy.hides_rows()):
            for key, row in _distinct_rows(policy):
                excerpt = policy.excerpt(key, row)
                if (kind := repr(excerpt)) not in self._witnesses and kind not in new:
                    new[kind] = policy, (key, TableEntry(excerpt[-1]))
        kinds = self._of_page(new)
        # A helper that bypasses policies may have read rows that the client never could.
        verdicts = _verdicts(new[kind] for kind in kinds)
        self._witnesses.update((x, new[x]) for x, ok in zip(kinds, verdicts, strict=True) if ok)
        while len(self._witnesses) > limits.STREAM_WITNESSES:
            self._witnesses, self._is_sample = dict([*self._witnesses.items()][::2]), True

    def are_readable(self, is_last_page: bool) -> bool:
        """Return whether the caller may still read all rows like those that were sent.

        Each page must ask, because a right may be back by the end.
        """
        kinds = self._witnesses if is_last_page else self._of_page(self._witnesses)
        return all(_verdicts(self._witnesses[kind] for kind in kinds))

    def _of_page(self, kinds: Collection[str]) -> list[str]:
        """Return the kinds of rows that one page checks."""
        step = len(kinds) // limits.STREAM_PAGE_WITNESSES if self._is_sample else 1
        return [*kinds][:: max(1, step)]


def _distinct_rows(policy: SlotPolicy) -> Iterable[tuple[Key, Value]]:
    """Return the tracked rows, and only one of those that agree in the fields that policies use."""
    rows, specs = policy.used_rows(CURRENT.get()), policy.read_specs
    if any(spec.keyed or spec.uses is None for spec in specs):
        return rows
    names = [*(spec.uses or ()) for spec in specs]
    try:
        kinds = [*map(repr, map(itemgetter(*names), [row for _, row in rows]))]
    except TypeError, KeyError:  # no field is used, or a row lacks one
        return rows
    return dict(zip(kinds, rows, strict=True)).values()


def _verdicts(witnesses: Iterable[_Witness]) -> list[bool]:
    caller = current_caller()
    tests = [partial(policy.readable, caller, [row]) for policy, row in witnesses]
    return [*map(bool, gather(tests))]
