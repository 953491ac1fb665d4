"""Which files each file imports, and so which declaration a name in it refers to."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import NamedTuple

from . import nodes as n
from .source import Source, Span


class Reference(NamedTuple):
    """A use of `name` at `span`, with the declaration that it refers to."""

    span: Span
    name: str
    declaration: n.Node
    in_test: bool


class ContestedName(NamedTuple):
    """A cell or type that has got `name`, while a declaration in `rival` wants the same one."""

    cell: n.Cell
    name: str
    rival: Source


@dataclass
class Imports:
    """The imports of a program. It is empty if no name depends on them."""

    files: dict[Source, dict[str, list[Source]]] = field(default_factory=dict)
    """For each file, those that it imports, by the name that qualifies their declarations."""
    libraries: dict[Source, str] = field(default_factory=dict)
    """The name of the library of each file that is part of one."""
    references: list[Reference] = field(default_factory=list)
    """The uses of top-level names, if the program has several files."""
    names: dict[Source, dict[str, str]] = field(default_factory=dict)
    """For each file, the unique names of its namesakes, by keys such as "type Draft"."""
    contested: list[ContestedName] = field(default_factory=list)
    """The namesakes that the names of their files do not tell apart."""

    def distance(self, user: Source, owner: Source) -> int:
        """Return 0 for the same file, 1 for one that `user` imports, and 2 for any other."""
        if user is owner or user not in self.files:
            return 0
        return 1 if any(owner in files for files in self.files[user].values()) else 2

    def sees(self, user: Source, owner: Source) -> bool:
        """Return whether `user` is or imports `owner`."""
        return self.distance(user, owner) < 2

    def loaded_by(self, main: Source) -> set[Source]:
        """Return `main` and the files that it imports, directly or not."""
        loaded = {main}
        pending = [main]
        while pending:
            for imported in self.files.get(pending.pop(), {}).values():
                pending += (source for source in imported if source not in loaded)
                loaded.update(imported)
        return loaded

    def nearest[T](
        self, use: n.Node, candidates: Sequence[T], declaration: Callable[[T], n.Node]
    ) -> list[T]:
        """Return the candidates in the file of `use`, or else in its imports, or else elsewhere.

        Released programs reach files that they do not import. That ends at a library, in both
        directions, so that neither side can change the meaning of the other's code.
        """
        user = use.span.source
        by_distance: dict[int, list[T]] = {}
        for candidate in candidates:
            owner = declaration(candidate).span.source
            distance = self.distance(user, owner)
            if distance < 2 or self.libraries.get(user) == self.libraries.get(owner):
                by_distance.setdefault(distance, []).append(candidate)
        return by_distance[min(by_distance)] if by_distance else []


def module_name(source: Source) -> str:
    """Return the name that qualifies a file's declarations, unless its import has `as`."""
    return PurePath(source.path).stem
