"""The index of the declarations and uses of each name in a program."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum

from ..frontend.source import Source


class CannotRename(Exception):
    """A rename is not possible. The message is shown to the user."""


class SymbolKind(Enum):
    """The kinds of thing that a name can refer to."""

    CELL = "cell"
    HANDLER = "handler"
    SETTING = "setting"
    SLOT = "slot"
    MACHINE = "machine"
    STATE = "state"
    TYPE = "type"
    VARIANT = "variant"
    FIELD = "field"
    VARIABLE = "variable"


@dataclass(frozen=True, eq=False)
class Symbol:
    """A named entity in the source.

    `owner` is the cell, handler or machine that it belongs to. `declaration` is its declaration on
    one line.
    """

    kind: SymbolKind
    name: str
    owner: str = ""
    declaration: str = ""
    is_parameter: bool = False


@dataclass(frozen=True)
class Occurrence:
    """One occurrence of a symbol's name, between the character offsets `start` and `end`."""

    source: Source
    start: int
    end: int
    symbol: Symbol
    declares: bool = False
    is_key: bool = False
    """Whether it is both a field and a variable, as in `{ a }`. A rename must keep the other."""


@dataclass
class SymbolIndex:
    """All occurrences of a program's symbols."""

    mentions: dict[Symbol, list[Occurrence]] = field(default_factory=lambda: defaultdict(list))
    _by_path: dict[str, list[Occurrence]] = field(default_factory=lambda: defaultdict(list))
    _sorted: bool = False

    def note(self, mention: Occurrence) -> None:
        """Add an occurrence."""
        self.mentions[mention.symbol].append(mention)
        self._by_path[mention.source.path].append(mention)
        self._sorted = False

    def at(self, path: str, offset: int) -> Occurrence | None:
        """Return the occurrence that contains `offset` or ends there."""
        if not self._sorted:
            for found in self._by_path.values():
                found.sort(key=lambda mention: mention.start)
            self._sorted = True
        occurrences = self._by_path.get(path, [])
        index = bisect_right(occurrences, offset, key=lambda mention: mention.start) - 1
        if index < 0 or occurrences[index].end < offset:
            return None
        return occurrences[index]

    def named(self, name: str, kinds: Iterable[SymbolKind] = tuple(SymbolKind)) -> list[Symbol]:
        """Return the symbols with this name and one of `kinds`, in the order of indexing."""
        wanted = set(kinds)
        return [symbol for symbol in self.mentions if symbol.name == name and symbol.kind in wanted]

    def declaration(self, symbol: Symbol) -> Occurrence | None:
        """Return the symbol's declaration, or None if it only has uses."""
        return next((mention for mention in self.mentions[symbol] if mention.declares), None)
