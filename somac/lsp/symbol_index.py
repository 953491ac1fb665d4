"""Where each name of a program is declared, and where it is used."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum

from ..frontend.source import Source


class SymbolKind(Enum):
    """What a name can stand for."""

    CELL = "cell"
    HANDLER = "handler"
    SLOT = "slot"
    MACHINE = "machine"
    STATE = "state"
    TYPE = "type"
    VARIANT = "variant"
    FIELD = "field"
    VARIABLE = "variable"


@dataclass(frozen=True, eq=False)
class Symbol:
    """One thing that has a name. `owner` is the cell, handler or machine that it belongs to;
    `declaration` is how it is written, on a line."""

    kind: SymbolKind
    name: str
    owner: str = ""
    declaration: str = ""


@dataclass(frozen=True)
class Occurrence:
    """A place where a symbol's name stands, from `start` to `end` (characters of its source)."""

    source: Source
    start: int
    end: int
    symbol: Symbol
    declares: bool = False


@dataclass
class SymbolIndex:
    """All mentions of a program's names."""

    mentions: dict[Symbol, list[Occurrence]] = field(default_factory=lambda: defaultdict(list))
    _places: dict[str, list[Occurrence]] = field(default_factory=lambda: defaultdict(list))
    _sorted: bool = False

    def note(self, mention: Occurrence) -> None:
        """Adds a mention; a place that is known already keeps what it was."""
        self.mentions[mention.symbol].append(mention)
        self._places[mention.source.path].append(mention)
        self._sorted = False

    def at(self, path: str, offset: int) -> Occurrence | None:
        """What stands at a place, or ends there."""
        if not self._sorted:
            for found in self._places.values():
                found.sort(key=lambda mention: mention.start)
            self._sorted = True
        places = self._places.get(path, [])
        index = bisect_right(places, offset, key=lambda mention: mention.start) - 1
        if index < 0 or places[index].end < offset:
            return None
        return places[index]

    def named(self, name: str, kinds: Iterable[SymbolKind] = tuple(SymbolKind)) -> list[Symbol]:
        """All that has this name, in the order in which it was found."""
        wanted = set(kinds)
        return [symbol for symbol in self.mentions if symbol.name == name and symbol.kind in wanted]

    def declaration(self, symbol: Symbol) -> Occurrence | None:
        """Where it is declared; None for what is only used."""
        return next((mention for mention in self.mentions[symbol] if mention.declares), None)
