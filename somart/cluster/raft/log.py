"""The in-memory Raft log, which holds the entries after the last snapshot."""

from collections.abc import Iterable, Sequence

from ...core.protocols.wire.raft_messages import Configuration, Entry
from .config_entries import configuration_of


class RaftLog:
    """The entries from `first` to `last`. Earlier entries are covered by a snapshot, whose last
    index and term are retained.
    """

    __slots__ = (
        "_configurations",
        "entries",
        "last",
        "size",
        "snapshot_configuration",
        "snapshot_index",
        "snapshot_term",
    )

    def __init__(
        self,
        snapshot_index: int = 0,
        snapshot_term: int = 0,
        snapshot_configuration: Configuration = Configuration(),  # noqa: B008 (frozen)
        entries: Iterable[Entry] = (),
    ) -> None:
        self.snapshot_index = snapshot_index
        self.snapshot_term = snapshot_term
        self.snapshot_configuration = snapshot_configuration
        self.entries: list[Entry] = []
        self.last = snapshot_index
        """The index of the newest entry, even if that entry is in the snapshot."""
        self.size = 0
        """The total size of the entries' data, in bytes."""
        self._configurations: list[tuple[int, Configuration]] = []
        self.append(tuple(entries))

    @property
    def first(self) -> int:
        """The first index that has not been compacted."""
        return self.snapshot_index + 1

    @property
    def last_term(self) -> int:
        return self.entries[-1].term if self.entries else self.snapshot_term

    def term(self, index: int) -> int | None:
        """Return the term of an entry, or None if it was compacted or has not been appended yet."""
        position = index - self.snapshot_index
        if position == 0:
            return self.snapshot_term
        if 0 < position <= len(self.entries):
            return self.entries[position - 1].term
        return None

    def checksum(self, index: int) -> int:
        """Return the checksum of an entry, or 0 if it is not in the log."""
        return (
            self.entries[index - self.first].checksum() if self.first <= index <= self.last else 0
        )

    def slice(self, low: int, high: int, max_bytes: int) -> tuple[Entry, ...]:
        """Return the entries from `low` to `high` inclusive, limited to `max_bytes`.

        The first entry, if there is one, is returned regardless of its size.
        """
        selected: list[Entry] = []
        size = 0
        base = self.snapshot_index + 1
        for position in range(low - base, min(high - base + 1, len(self.entries))):
            entry = self.entries[position]
            size += len(entry.data) + 16  # an allowance for the index, term and kind
            if selected and size > max_bytes:
                break
            selected.append(entry)
        return tuple(selected)

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries that directly follow the last one."""
        self.entries.extend(entries)
        self.last += len(entries)
        for entry in entries:
            self.size += len(entry.data)
            if entry.kind == "configuration":
                self._configurations.append((entry.index, configuration_of(entry)))

    def truncate(self, index: int) -> None:
        """Discard the entry at `index` and all later ones."""
        position = index - self.snapshot_index - 1
        self.size -= sum(len(entry.data) for entry in self.entries[position:])
        del self.entries[position:]
        self.last = self.snapshot_index + len(self.entries)
        while self._configurations and self._configurations[-1][0] >= index:
            self._configurations.pop()

    def compact(self, index: int) -> None:
        """Discard the entries up to `index`, which are covered by a snapshot."""
        term = self.term(index)
        assert term is not None
        self.snapshot_configuration = self.configuration(index)
        position = index - self.snapshot_index
        self.size -= sum(len(entry.data) for entry in self.entries[:position])
        del self.entries[:position]
        self._configurations = [item for item in self._configurations if item[0] > index]
        self.snapshot_index, self.snapshot_term = index, term

    def reset(self, index: int, term: int, configuration: Configuration) -> None:
        """Empty the log after a snapshot from the leader has been installed."""
        self.entries = []
        self._configurations = []
        self.size = 0
        self.last = index
        self.snapshot_index, self.snapshot_term = index, term
        self.snapshot_configuration = configuration

    def configuration(self, upto: int) -> Configuration:
        """Return the latest configuration at or before `upto`, committed or not (§4.1)."""
        for index, configuration in reversed(self._configurations):
            if index <= upto:
                return configuration
        return self.snapshot_configuration

    @property
    def last_configuration_index(self) -> int:
        """The index of the latest configuration entry, or 0 if it is in the snapshot."""
        return self._configurations[-1][0] if self._configurations else 0

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the largest index up to `index` whose term is at most `term`, and its term.

        This is the last position where two logs can match, which lets a leader find the match index
        in few round trips (§5.3 of the Raft paper).
        """
        index = min(index, self.last)
        while index > self.snapshot_index:
            entry_term = self.term(index)
            if entry_term is None or entry_term <= term:
                return index, entry_term or 0
            index -= 1
        return self.snapshot_index, self.snapshot_term
