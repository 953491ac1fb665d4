"""Small data: which values the parameters of handlers are tried with.

They come from the program: its literals, the boundaries of its comparisons, and a few small values
of each type. Parameters whose values become keys of slots or instances of machines get ids.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.operators import COMPARISONS
from ..frontend.program import Program, sections
from ..resolve import resolve

if TYPE_CHECKING:
    from somart.validation.declared_types import Type

IDS = ("a", "b", "c", "d")
TEXTS = ("x", "y")
NUMBERS = (1, 2, 0, -1)
FRACTIONS = (1.0, 0.5, 0.0, -1.0)
VALUES_MAX = 7
"""Of one parameter: calls are all combinations."""
MAPS_MAX = 24
"""Of one that is a map: most handlers for HTTP have no other."""

CALLS_MAX = 120
"""Of one handler: combinations of its values."""
WIDER = 6
"""So many times as many values and calls are tried in a wide search."""
LIMIT_MAX = 100
"""So often a call is repeated at most."""
ROUND = (10, 100, 1_000, 1_000_000)

_KEYED = frozenset({"get", "set", "has", "delete", "add", "subtract", "put", "remove"})
_INSTANCES = frozenset({"transition", "get_status", "valid_transitions"})
_AFFIXES = frozenset({"starts_with", "ends_with", "contains"})
_NAMED = n.Name | n.Field
_LISTS = frozenset({"contains", "distinct", "index_of", "push"})


@dataclass(eq=False, repr=False)
class ValueHints:
    """What the text of a program says of values, by the names that they go under."""

    ids: set[str] = field(default_factory=set)
    texts: dict[str, list[str]] = field(default_factory=dict)
    told_apart: set[str] = field(default_factory=set)
    """Those of texts that are compared with each other, or looked for in lists."""
    numbers: dict[str, list[int | float]] = field(default_factory=dict)
    common: list[int | float] = field(default_factory=list)
    """Numbers of the program that are compared with nothing."""
    read: dict[str, set[str]] = field(default_factory=dict)
    """The fields that are read of a Map."""
    factors: list[int] = field(default_factory=list)
    """Those that something is multiplied with, or divided by."""
    parsed: dict[str, str] = field(default_factory=dict)
    """Texts that are read as JSON, with the name that the result gets."""

    @property
    def answer(self) -> dict[str, object]:
        """The fields that the program compares with a literal, as a server might give them."""
        fields = {name for names in self.read.values() for name in names} - {"error", "body"}
        known: dict[str, Sequence[object]] = {**self.numbers, **self.texts}
        return {name: known[name][0] for name in sorted(fields) if known.get(name)}

    @property
    def limit(self) -> int:
        """A count that is beyond those which the program allows, as far as that can be reached."""
        return max([10, *(v for v in self.common if isinstance(v, int) and v <= LIMIT_MAX)]) + 2


def hints_of(program: Program, inside: bool = False) -> ValueHints:
    """Reads a program; with `inside` also for what it looks for within texts: paths and JSON."""
    found = ValueHints()
    for cell in program.all_cells:
        if cell.kind == "test":
            continue
        states = [m.initial for m in sections(cell, n.Machine)]
        states += [t.target for m in sections(cell, n.Machine) for t in m.transitions]
        for node in resolve(program).written(cell):
            _collect_hints(node, found, states)
            if inside:
                _collect_string_hints(node, found)
    return found


def has_limits(program: Program) -> bool:
    """Whether an invariant names a number that small data do not reach, and repeated calls do."""
    blocks = (memory for cell in program.live for memory in sections(cell, n.Memory))
    nodes = (node for memory in blocks for rule in memory.invariants for node in walk(rule))
    return any(isinstance(node, n.Int) and 1 < node.value <= LIMIT_MAX for node in nodes)


def _collect_hints(node: n.Node, found: ValueHints, states: list[str]) -> None:
    match node:
        case n.Method(_, name, args) if name in _KEYED and args:
            found.ids |= {inner.name for inner in walk(args[0]) if isinstance(inner, _NAMED)}
            if name == "get" and isinstance(args[0], n.Str) and isinstance(node.target, n.Name):
                found.read.setdefault(node.target.name, set()).add(args[0].value)
        case n.Call(name, args) if name in _INSTANCES and args:
            found.ids |= {inner.name for inner in walk(args[0]) if isinstance(inner, _NAMED)}
            if name == "transition" and len(args) > 1 and isinstance(args[1], n.Name):
                found.texts.setdefault(args[1].name, []).extend(states)
        case n.Call(name, args) if name in _LISTS:
            found.told_apart |= {inner.name for arg in args for inner in _names(arg)}
        case n.Field(n.Name(name), inner):
            found.read.setdefault(name, set()).add(inner)
        case n.Binary(op, left, right) if op in COMPARISONS:
            _compare(left, right, found)
            _compare(right, left, found)
        case n.Binary("*" | "/" | "%", left, right):
            found.factors += [side.value for side in (left, right) if isinstance(side, n.Int)]
        case n.Match(subject, arms):
            for arm in arms:
                for pattern in arm.patterns:
                    if isinstance(pattern, n.LiteralPattern):
                        _compare(subject, pattern.value, found)
                    elif isinstance(pattern, n.RangePattern):
                        _compare(subject, n.Int(pattern.low), found)
                        _compare(subject, n.Int(pattern.high), found)
        case n.Int(value) | n.Float(value):
            found.common.append(value)


def _collect_string_hints(node: n.Node, found: ValueHints) -> None:
    match node:
        case n.Call(name, (text, n.Str(part))) | n.Method(text, name, (n.Str(part),)):
            if name in _AFFIXES and (subject := _subject(text)) is not None:
                around = [part + one if name == "starts_with" else one + part for one in IDS[:2]]
                found.texts.setdefault(subject, []).extend(around)
        case n.Let(name, n.Call("from_json", (n.Name(text),))):
            found.parsed[text] = name
        case n.Match(subject, arms):
            for pattern in (pattern for arm in arms for pattern in arm.patterns):
                named = pattern.fields if isinstance(pattern, n.MapPattern) else ()
                for name, inner in named or [(_subject(subject) or "", pattern)]:
                    if isinstance(inner, n.PrefixPattern):
                        found.texts.setdefault(name, []).extend(inner.prefix + i for i in IDS[:2])
                    elif named and isinstance(inner, n.LiteralPattern):
                        _compare(n.Name(name), inner.value, found)


def _names(node: n.Node) -> Iterator[n.Name]:
    return (inner for inner in walk(node) if isinstance(inner, n.Name))


def _compare(one: n.Node, literal: n.Node, found: ValueHints) -> None:
    """Notes a literal under the name that it is compared with."""
    name = _subject(one)
    if name is not None and isinstance(literal, n.Str):
        found.texts.setdefault(name, []).append(literal.value)
    elif name is not None and isinstance(literal, n.Int | n.Float):
        found.numbers.setdefault(name, []).append(literal.value)
    elif name is not None and not isinstance(literal, n.Unit | n.Bool):
        found.told_apart.add(name)


def _subject(node: n.Node) -> str | None:
    """The name of a value: of a variable, or of a field of something."""
    match node:
        case n.Name(name) | n.Field(_, name):
            return name
        case n.Method(_, "get", (n.Str(name),)):
            return name
        case n.Binary("??" | "+" | "-", left, _):
            return _subject(left)
    return None


class ValueGenerator:
    """Gives the values for parameters by their names and declared types. Those at the `edges` are
    none that an ordinary caller would send: zero, less than that, nothing at all. `count` is how
    many entities there are. `wide` adds what the program compares under other names."""

    def __init__(
        self, hints: ValueHints, edges: bool = True, count: int = 2, wide: bool = False
    ) -> None:
        self._hints = hints
        self.ids = IDS[:count]
        self._edges = edges
        self._wide = wide
        self._room = WIDER if wide else 1
        self.calls_max = CALLS_MAX * self._room

    def is_id(self, name: str, kind: Type) -> bool:
        """Whether a parameter takes the ids of entities."""
        from somart.validation.declared_types import StringType

        named = name == "id" or name.endswith("_id")
        return isinstance(kind, StringType) and (
            named or (name in self._hints.ids and name not in self._hints.texts)
        )

    def of(self, name: str, kind: Type) -> list[object]:
        """The values to try, the simplest first; each is one that the type lets in."""
        from somart.validation.declared_types import MapType, TypeMismatch

        found: dict[str, object] = {}
        for value in self._raw(name, kind, 0):
            if not self._edges and found and _is_edge(value):
                continue
            try:
                accepted = kind.accept(value)
            except TypeMismatch:
                continue
            found.setdefault(repr(accepted), accepted)
        many = isinstance(kind, MapType) or name in self._hints.parsed
        return list(found.values())[: (MAPS_MAX if many else VALUES_MAX) * self._room]

    def _raw(self, name: str, kind: Type, depth: int) -> Iterable[object]:
        from somart.validation import declared_types as t

        match kind:
            case t.OptionalType():
                return [*self._raw(name, kind.inner, depth), None]
            case t.StringType():
                return self.ids if self.is_id(name, kind) else self._string_values(name)
            case t.IntType():
                return self._whole(name)
            case t.FloatType():
                wider = self._boundary_numbers() if self._wide else ()
                return [*FRACTIONS, *map(float, (*self._nearby_numbers(name), *wider))]
            case t.BoolType():
                return (True, False)
            case t.ListType():
                inner = list(self._raw(_singular(name), kind.item, depth + 1))[:2]
                return [[one] for one in inner] + [[], [*inner], inner[:1] * 2]
            case t.RecordType():
                return self._records(kind, depth)
            case t.MapType():
                return self._maps(sorted(self._hints.read.get(name, ())))
        return [self._small(name)]

    def _string_values(self, name: str) -> list[str]:
        """Those that it is compared with, and at least one that is none of them."""
        hints = self._hints
        if name in hints.parsed:
            return list(map(json.dumps, self._maps(sorted(hints.read.get(hints.parsed[name], ())))))
        own = list(dict.fromkeys(hints.texts.get(name, ())))
        others = TEXTS if name in hints.told_apart else TEXTS[:1]
        if not self._wide:
            return [*own[: VALUES_MAX - 1], *others]
        elsewhere = (text for texts in hints.texts.values() for text in texts)
        return [*dict.fromkeys((*own, *TEXTS, self.ids[0], "", *(() if own else elsewhere)))]

    def _maps(self, fields: list[str]) -> list[object]:
        """One for each choice of ids, with the simplest values; others that differ from these in
        one field; and an empty one."""
        ids = [name for name in fields if self._is_id_name(name)][:2]
        simple = {name: self._small(name) for name in fields}
        bases = [
            {**simple, **dict(zip(ids, chosen, strict=True))}
            for chosen in itertools.product(self.ids, repeat=len(ids))
        ]
        others = [
            {**base, name: value}
            for name in fields
            if name not in ids
            for value in self._alternatives(name)
            for base in bases
        ]
        return [*bases, *others, {}]

    def _alternatives(self, name: str) -> list[object]:
        """What a field may be besides its simplest value; its type is not declared."""
        hints = self._hints
        found: list[object] = [*hints.texts.get(name, ())[1:]]
        unsure = name in hints.told_apart or self._wide
        if name in hints.numbers or (unsure and name not in hints.texts):
            found += self._whole(name)[1:]
        return [value for value in found if self._edges or not _is_edge(value)][: 2 * self._room]

    def _whole(self, name: str) -> list[int]:
        """Small numbers, the boundaries of comparisons, and a number larger than all of the
        program's: what a balance does not cover."""
        near = [int(value) for value in self._nearby_numbers(name)]
        common = [v for v in self._hints.common if isinstance(v, int) and 2 < v < 1_000_000]
        found = [*NUMBERS, *near[:2], *([max(common)] if common else []), *near[2:]]
        return list(dict.fromkeys([*found, *self._boundary_numbers()])) if self._wide else found

    def _boundary_numbers(self) -> Iterator[int]:
        """What is beside any number of the program, also before it is multiplied."""
        hints = self._hints
        compared = [value for values in hints.numbers.values() for value in values]
        numbers = [int(value) for value in dict.fromkeys([*compared, *hints.common])]
        shares = [one // by for one in map(int, compared) for by in hints.factors if by > 1]
        for number in (*shares, *numbers):
            yield from (number, number + 1, number - 1) if number > 1 else ()
        yield from ROUND

    def _nearby_numbers(self, name: str) -> list[int | float]:
        compared = dict.fromkeys(self._hints.numbers.get(name, ()))
        return [near for value in compared for near in (value, value + 1, value - 1)]

    def _is_id_name(self, name: str) -> bool:
        return name == "id" or name.endswith("_id") or name in self._hints.ids

    def _small(self, name: str) -> object:
        if self._is_id_name(name):
            return IDS[0]
        return self._hints.texts[name][0] if name in self._hints.texts else 1

    def _records(self, kind: Type, depth: int) -> list[object]:
        """One with the simplest values, and others that differ from it in one field."""
        from somart.validation.declared_types import RecordType

        assert isinstance(kind, RecordType)
        if depth > 2:
            return []
        fields = {
            name: list(self._raw(name, inner, depth + 1)) for name, inner in kind.fields.items()
        }
        simple = {name: values[0] for name, values in fields.items() if values}
        others = [
            {**simple, name: value}
            for name, values in fields.items()
            for value in (values[1:] if self._wide else values[1:3] + _with_duplicate(values))
        ]
        return [simple, *others]


def _with_duplicate(values: list[object]) -> list[object]:
    """Of the values of a list, the one that has an item twice."""
    return [value for value in values[3:][-1:] if isinstance(value, list)]


def _is_edge(value: object) -> bool:
    if isinstance(value, bool):
        return False
    return value in (None, [], {}, "") or (isinstance(value, int | float) and value <= 0)


def _singular(name: str) -> str:
    return name[:-1] if name.endswith("s") else name
