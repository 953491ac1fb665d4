"""The expiry time that a stored row gets when the `ttl` of its slot has changed."""

from typing import NamedTuple

from .rows import TableEntry


def outlives(entry: TableEntry, lifetime: int) -> bool:
    """Return whether a row would expire earlier under a lifetime."""
    return not entry.expires or entry.expires > entry.written + lifetime


class Lifetime(NamedTuple):
    """A slot's `ttl` in ms, and whether it may make stored rows expire earlier.

    Unless the previous `ttl` `is_known`, rows past their expiry time may still have been visible.
    """

    ttl: int | None
    shortens: bool
    is_known: bool = True

    def applied(self, entry: TableEntry, time: int) -> TableEntry | None:
        """Return a row after a change at `time`: itself if unchanged, None if it had expired."""
        ttl = self.ttl
        if ttl is not None and outlives(entry, ttl) and not self.shortens:
            return entry
        written = entry.written if entry.expires and entry.written else time
        expires = 0 if ttl is None else written + ttl
        if expires == entry.expires:
            return entry
        has_expired = self.is_known and 0 < entry.expires <= time
        return None if has_expired else TableEntry(entry.value, written, expires)
