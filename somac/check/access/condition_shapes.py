"""Reduces a condition to alternatives, each a set of tests, through its variables and helpers.

    note.author == caller.user || is_admin(note.org, caller.user)

has two alternatives of one test each. The first compares the paths `row.author` and `caller.user`.
The second uses `row.org`, `caller.user`, the slot `members`, its field `role` and the constant
`Admin`. That is enough for `soma check`, which has no solver (design/access-control.md).
"""

from collections.abc import Iterable, Sequence
from functools import reduce
from typing import NamedTuple

from ...frontend import nodes as n
from ...resolve.code.bodies import Body

CALLER, KEY, ROW, ITEM, INPUT = "caller", "key", "row", "item", "input"
"""The roots of paths. `ITEM` is the variable of a loop or a lambda, and `INPUT` an argument."""
USER = f"{CALLER}.user"
PRESENT = "!= ()"
_MOST_ALTERNATIVES = 64  # the normal form can grow exponentially


class Atom(NamedTuple):
    """What a test or a value uses. `slots` has ids, and `fields` those of the rows it looks up.

    The `operator` is that of a comparison, or a builtin. `a != b` is the negation of `a == b`.
    """

    paths: frozenset[str] = frozenset()
    slots: frozenset[int] = frozenset()
    fields: frozenset[str] = frozenset()
    constants: frozenset[str] = frozenset()
    operator: str = ""
    is_negated: bool = False

    def under(self, *roots: str) -> frozenset[str]:
        return frozenset(path for path in self.paths if path.startswith(roots))

    @property
    def is_equality(self) -> bool:
        return self.operator == "==" and not self.is_negated


Alternatives = frozenset[frozenset[Atom]]
NEVER: Alternatives = frozenset()
ALWAYS: Alternatives = frozenset({frozenset()})


class Listing(NamedTuple):
    """A `node` that lists a slot while some bodies are `running`, and the `stages` after it.

    The rows that have passed those are `selected`.
    """

    slot: n.Slot
    node: n.Node
    running: tuple[Body, ...]
    stages: frozenset[Atom] = frozenset()
    selected: Alternatives = ALWAYS


class Shape(NamedTuple):
    """A value. It may be exactly a `path`, or have the items of some `listings`.

    A compound condition has `cases`: when it is false, and when it is true.
    """

    atom: Atom = Atom()
    path: str = ""
    cases: tuple[Alternatives, Alternatives] | None = None
    listings: tuple[Listing, ...] = ()

    def when(self, holds: bool) -> Alternatives:
        if self.cases:
            return self.cases[holds]
        return frozenset({frozenset({self.atom._replace(is_negated=not holds)})})

    def negated(self) -> Shape:
        return Shape(self.atom, cases=(self.when(True), self.when(False)))

    def absence(self) -> Shape:
        """Return the test `== ()`, to which the field in `row?.field` makes no difference."""
        return Shape(self.atom._replace(fields=frozenset(), operator=PRESENT)).negated()

    def member(self, suffix: str) -> Shape:
        """Return a field such as ".org", or a component such as "[0]"."""
        atom = self.atom
        if atom.slots:
            atom = atom._replace(fields=atom.fields | {suffix})
        if not self.path:
            return Shape(atom, listings=self.listings)
        path = self.path + suffix
        return Shape(atom._replace(paths=atom.paths - {self.path} | {path}), path)


def of_path(path: str) -> Shape:
    return Shape(Atom(frozenset({path})), path)


def of_constant(text: str) -> Shape:
    return Shape(Atom(constants=frozenset({text})))


def of_bool(value: bool) -> Shape:
    return Shape(cases=(NEVER, ALWAYS) if value else (ALWAYS, NEVER))


def item_of(items: Shape) -> Shape:
    """Return the variable of a loop. What has selected the rows of a slot is in its listing."""
    paths = frozenset() if items.listings else items.atom.paths
    return Shape(Atom(paths | {ITEM}, items.atom.slots), ITEM)


def conjunction(tests: Sequence[Shape]) -> Shape:
    fails = NEVER.union(*(test.when(False) for test in tests))
    return merged(*tests)._replace(cases=(fails, all_of(*(test.when(True) for test in tests))))


def merged(*shapes: Shape, operator: str = "") -> Shape:
    """Return a value that is computed from others."""
    atom = joined(shape.atom for shape in shapes)._replace(operator=operator)
    listings = {id(listing.node): listing for shape in shapes for listing in shape.listings}
    return Shape(atom, listings=tuple(listings.values()))


def joined(atoms: Iterable[Atom]) -> Atom:
    def pair(a: Atom, b: Atom) -> Atom:
        constants = a.constants | b.constants
        return Atom(a.paths | b.paths, a.slots | b.slots, a.fields | b.fields, constants)

    return reduce(pair, atoms, Atom())


def atoms_in(*conditions: Alternatives) -> frozenset[Atom]:
    return frozenset(atom for condition in conditions for atoms in condition for atom in atoms)


def all_of(*conditions: Alternatives) -> Alternatives:
    """Return a conjunction. One with too many alternatives becomes a single test."""
    result = ALWAYS
    for condition in conditions:
        if len(result) * len(condition) > _MOST_ALTERNATIVES:
            result = Shape(joined(atoms_in(result, condition))).when(True)
        else:
            result = frozenset(first | second for first in result for second in condition)
    return result


def chosen(branches: list[tuple[Alternatives, Shape]]) -> Shape:
    """Return the value of whichever branch has a true condition."""

    def when(holds: bool) -> Alternatives:
        return NEVER.union(*(all_of(taken, value.when(holds)) for taken, value in branches))

    tested = Shape(joined(atoms_in(*(taken for taken, _ in branches))))
    whole = merged(tested, *(value for _, value in branches))
    return whole._replace(cases=(when(False), when(True)))
