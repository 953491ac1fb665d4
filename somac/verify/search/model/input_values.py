"""Generation of the small set of values that each handler parameter is tried with.

The values are the program's literals, the boundaries of its comparisons, and a few small values of
each type. Parameters that are used as slot keys or state machine instances get ids.

For `require amount <= 40`, the Int `amount` gets a few small numbers and 40, 41 and 39.
"""

import itertools
import json
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cache
from random import Random
from typing import Any

from somart.core.values import scalars
lazy from somart.core.errors import SomaError
lazy from somart.core.model.stored_types import TypeName
lazy from somart.core.std import regex_test
lazy from somart.core.validation import declared_types as t
lazy from somart.core.validation.codecs import Codecs
lazy from somart.core.validation.constraints import ConstrainedType
lazy from somart.core.validation.declared_types import MapType, RecordType, StringType, Type
lazy from somart.core.validation.form_submission import submitted_form
lazy from somart.core.validation.form_values import filled_form, form_record
lazy from somart.core.validation.forms import Form
lazy from somart.core.validation.mismatch import TypeMismatch
lazy from somart.core.validation.sum_types import SumType
lazy from somart.core.values import Variant
lazy from somart.core.values.json_codec import to_json
lazy from somart.samples.entry import constrained_file, constrained_scalar

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.catalogue.builtins import Effect, builtins_with, has_trait
from ....frontend.catalogue.operators import COMPARISONS
from ....frontend.program import Program, per_program, sections
from ....resolve import resolve

IDS = ("a", "b", "c", "d")
TEXTS = scalars.STRING.samples
NUMBERS = scalars.INT.samples
FRACTIONS = scalars.FLOAT.samples
ROUNDING = (0.1, 0.3, 0.03, 0.7, 0.01)
"""Fractions whose sums and products round."""
LENGTH_MAX = 5_000
"""The largest length that a string or list is given because the program compares with it."""
VALUES_MAX = 7
"""Maximum number of values per parameter. Every combination of values is a call."""
MAPS_MAX = 24
"""Maximum number of values for a map parameter, often the only parameter of an HTTP handler."""

NESTING_MAX = 7
"""How deep records and lists are nested in an argument."""
WIDER = 6
"""The factor by which a wide search raises the limits on values."""
LIMIT_MAX = 100
"""The largest limit in a program that repeating a call tries to reach."""
MANY_IDS = (*"abcdefghijklmnopqrstuvw", *(f"a{number}" for number in range(LIMIT_MAX)))
"""Enough ids to exceed any such limit."""
ROUND = (10, 100, 1_000, 1_000_000)

NUMERALS = ("1", "2", "-1", "01", "0.5")
INSTANTS = ("2026-01-02", "2026-01-01", "2025-12-31T23:00:00-01:00")
FORMATTED = (
    *("ab", "cd", "AB", "a@b.cd", "c@d.ef", "A@b.cd", "https://a.bc/d", "https://e.fg"),
    *("12", "1234", "12345", "123456", "+123456789", "ab-cd", "AB-123", "ABC", "abcd1234"),
    *INSTANTS,
)
"""Strings in common formats, of which those are tried that match a regular expression."""

_DRAWS = 50
"""The random candidates for a type with constraints, enough to reach both of its bounds."""

_PARSERS = {**dict.fromkeys(("to_int", "to_float", "decimal"), NUMERALS), "parse_time": INSTANTS}
_KEYED = frozenset({"get", "set", "has", "delete", "add", "subtract"})
_INSTANCES = builtins_with(Effect.STATE)
_NAMED = n.Name | n.Field
_LISTS = frozenset({"contains", "distinct", "index_of", "push"})


@dataclass(eq=False, repr=False)
class ValueHints:
    """Hints about values, collected from the source and keyed by variable or field name."""

    ids: set[str] = field(default_factory=set)
    texts: dict[str, list[str]] = field(default_factory=dict)
    distinguished: set[str] = field(default_factory=set)
    """Names of values that are compared with non-literals or looked up in lists."""
    numbers: dict[str, list[int | float]] = field(default_factory=dict)
    common: list[int | float] = field(default_factory=list)
    """All numeric literals in the program."""
    durations: list[int] = field(default_factory=list)
    """All duration literals, in milliseconds."""
    read: dict[str, set[str]] = field(default_factory=dict)
    """The fields that are read from each Map."""
    factors: list[int] = field(default_factory=list)
    """Integer literals used as factors or divisors."""
    parsed: dict[str, str] = field(default_factory=dict)
    """Maps each string that is parsed as JSON to the variable that holds the result."""
    decoded: dict[str, list[str]] = field(default_factory=dict)
    """The types that `from_json` reads from each variable."""
    formats: dict[str, Sequence[str]] = field(default_factory=dict)
    """Valid examples of each string that is parsed as a number or a time, or must match a regex."""
    lengths: dict[str, list[int]] = field(default_factory=dict)
    """The numbers that the length of each string or list is compared with."""
    literals: set[str] = field(default_factory=set)
    """All string literals in the program."""
    normalizes: bool = False
    """Whether the program treats different spellings of a string alike in some place."""
    thorough: bool = False
    """Whether the program has properties, so that each string needs at least two values."""
    generated: dict[Hashable, list[object]] = field(default_factory=dict)
    """The results of `ValueGenerator.of`, which all rounds of a search ask for."""

    @property
    def compared(self) -> list[int]:
        """The integers that the program compares with, then its other ones."""
        numbers = (*(*values for values in self.numbers.values()), *self.common)
        return [number for number in dict.fromkeys(numbers) if isinstance(number, int)]

    @property
    def limit(self) -> int:
        """A repeat count above the program's own limits, ignoring those above `LIMIT_MAX`."""
        return (
            max(
                [
                    10,
                    *(
                        number
                        for number in self.common
                        if isinstance(number, int) and number <= LIMIT_MAX
                    ),
                ]
            )
            + 2
        )


def hints_of(program: Program, inside: bool = False) -> ValueHints:
    """Collect value hints. `inside` adds hints about string contents, such as paths and JSON."""
    hints = ValueHints(thorough=inside)
    for cell in program.all_cells:
        if cell.kind == "test":
            continue
        states = [machine.initial for machine in sections(cell, n.Machine)]
        states += [
            transition.target
            for machine in sections(cell, n.Machine)
            for transition in machine.transitions
        ]
        for node in resolve(program).written(cell):
            _collect_hints(node, hints, states)
            if inside:
                _collect_string_hints(node, hints)
                _collect_formats(node, hints)
    return hints


@per_program
def has_limits(program: Program) -> bool:
    """Return whether an invariant mentions a number that only repeated calls can reach."""
    blocks = (*sections(cell, n.Memory) for cell in program.live)
    nodes = (node for memory in blocks for rule in memory.invariants for node in walk(rule))
    return any(isinstance(node, n.Int) and 1 < node.value <= LIMIT_MAX for node in nodes)


def _collect_hints(node: n.Node, hints: ValueHints, states: list[str]) -> None:
    """Add what one node of the syntax tree says about ids, compared values and fields."""
    match node:
        case n.Method(_, name, args) if name in _KEYED and args:
            hints.ids |= {inner.name for inner in walk(args[0]) if isinstance(inner, _NAMED)}
            if name == "get" and isinstance(args[0], n.Str) and isinstance(node.target, n.Name):
                hints.read.setdefault(node.target.name, set()).add(args[0].value)
        case n.Call(name, args) if name in _INSTANCES and args:
            hints.ids |= {inner.name for inner in walk(args[0]) if isinstance(inner, _NAMED)}
            if name == "transition" and len(args) > 1 and isinstance(args[1], n.Name):
                hints.texts.setdefault(args[1].name, []).extend(states)
        case n.Call(name, args) if name in _LISTS:
            hints.distinguished |= {inner.name for arg in args for inner in _names(arg)}
        case n.Field(n.Name(name), inner):
            hints.read.setdefault(name, set()).add(inner)
        case n.Binary(op, left, right) if op in COMPARISONS:
            _record_comparison(left, right, hints)
            _record_comparison(right, left, hints)
        case n.Binary("*" | "/" | "%", left, right):
            hints.factors += [side.value for side in (left, right) if isinstance(side, n.Int)]
        case n.Match(subject, arms):
            for arm in arms:
                for pattern in arm.patterns:
                    if isinstance(pattern, n.LiteralPattern):
                        _record_comparison(subject, pattern.value, hints)
                    elif isinstance(pattern, n.RangePattern):
                        _record_comparison(subject, n.Int(pattern.low), hints)
                        _record_comparison(subject, n.Int(pattern.high), hints)
        case n.Int(value) | n.Float(value):
            hints.common.append(value)
        case n.Duration(value):
            hints.durations.append(value)


def _collect_string_hints(node: n.Node, hints: ValueHints) -> None:
    """Add what one node says about the contents and lengths of strings."""
    match node:
        case n.Str(value):
            hints.literals.add(value)
        case n.Call(name) | n.Method(_, name) if has_trait(name, "normalizes"):
            hints.normalizes = True
        case n.Binary(op, n.Int(size), other) | n.Binary(op, other, n.Int(size)):
            if op in COMPARISONS and size <= LENGTH_MAX and (measured := _measured(other)):
                sizes = (size, size + 1, max(size - 1, 0))
                hints.lengths.setdefault(measured, []).extend(sizes)
        case n.Call(name, (text, n.Str(part))) | n.Method(text, name, (n.Str(part),)):
            if has_trait(name, "affix") and (subject := _subject(text)) is not None:
                around = [part + id_ if name == "starts_with" else id_ + part for id_ in IDS[:2]]
                hints.texts.setdefault(subject, []).extend(around)
        case n.Let(name, n.Call("from_json", (n.Name(text),) | (n.Name(text), n.Str("Any")))):
            hints.parsed[text] = name
        case n.Match(subject, arms):
            for pattern in (*arm.patterns for arm in arms):
                named = pattern.fields if isinstance(pattern, n.MapPattern) else ()
                for name, inner in named or [(_subject(subject) or "", pattern)]:
                    if isinstance(inner, n.PrefixPattern):
                        hints.texts.setdefault(name, []).extend(
                            inner.prefix + id_ for id_ in IDS[:2]
                        )
                    elif named and isinstance(inner, n.LiteralPattern):
                        _record_comparison(n.Name(name), inner.value, hints)


def _collect_formats(node: n.Node, hints: ValueHints) -> None:
    """Add valid examples for the strings that a call parses or matches against a pattern."""
    if not isinstance(node, n.Call):
        return
    name = node.name
    args = node.args
    match name, args:
        case "from_json", (n.Name(source), n.Str(declared)) if declared != "Any":
            hints.decoded.setdefault(source, []).append(declared)
    examples: Sequence[str] = _PARSERS.get(name, ())
    if name == "regex_test" and len(args) == 2 and isinstance(args[1], n.Str):
        examples = _matching(args[1].value)
    if examples and args:
        hints.formats.update((inner.name, examples) for inner in _names(args[0]))


def _matching(pattern: str) -> list[str]:
    """Return the strings of `FORMATTED` that match a regular expression."""
    try:
        return [text for text in FORMATTED if regex_test(text, pattern)]
    except SomaError:  # The handler fails on an invalid pattern, whatever its argument is.
        return []


def _names(node: n.Node) -> Iterator[n.Name]:
    return (inner for inner in walk(node) if isinstance(inner, n.Name))


def _record_comparison(operand: n.Node, literal: n.Node, hints: ValueHints) -> None:
    """Record a literal under the name of the value that it is compared with."""
    name = _subject(operand)
    if name is not None and isinstance(literal, n.Str):
        hints.texts.setdefault(name, []).append(literal.value)
    elif name is not None and isinstance(literal, n.Int | n.Float):
        hints.numbers.setdefault(name, []).append(literal.value)
    elif name is not None and not isinstance(literal, n.Unit | n.Bool):
        hints.distinguished.add(name)


def _subject(node: n.Node) -> str | None:
    """Return the name of the variable or field that an expression reads, if any."""
    match node:
        case n.Name(name) | n.Field(_, name):
            return name
        case n.Method(_, "get", (n.Str(name),)):
            return name
        case n.Binary("??" | "+" | "-", left, _):
            return _subject(left)
    return None


def _measured(node: n.Node) -> str | None:
    """Return the name of the value whose length `node` is, if any."""
    match node:
        case n.Call("len", (n.Call(_, (inner, *_)),)) | n.Call("len", (inner,)):
            return _subject(inner)
        case n.Field(inner, "len") | n.Method(inner, "len"):  # of a slot
            return _subject(inner)
    return None


def combinations_simplest_first(
    domains: Sequence[Sequence[object]],
) -> Iterator[tuple[object, ...]]:
    """Yield all combinations, ordered by how many positions differ from the first values.

    Every value of every position therefore appears early.
    """
    positions = range(len(domains))
    for count in range(len(domains) + 1):
        for others in itertools.combinations(positions, count):
            yield from itertools.product(
                *(
                    domains[index][1:] if index in others else domains[index][:1]
                    for index in positions
                )
            )


class ValueGenerator:
    """Generator of parameter values, based on the parameter's name and declared type.

    `edges` includes edge cases: zero, negative and empty values. `count` is the number of entities.
    `wide` adds the literals that the program compares with other names.
    """

    def __init__(
        self, hints: ValueHints, edges: bool = True, count: int = 2, wide: bool = False
    ) -> None:
        self.hints = hints
        self.ids = IDS[:count]
        self._edges = edges
        self._wide = wide
        self._limit_factor = WIDER if wide else 1

    def is_id(self, name: str, value_type: Type) -> bool:
        """Return whether a parameter takes entity ids."""
        named = name == "id" or name.endswith("_id")
        is_id = named or (name in self.hints.ids and name not in self.hints.texts)
        return isinstance(value_type, StringType) and is_id and name not in self.hints.formats

    def of(self, name: str, value_type: Type) -> list[object]:
        """Return the values to try that the type accepts, simplest first."""
        key = name, value_type, self.ids, self._edges, self._wide
        if key not in self.hints.generated:
            values = _each_accepted(value_type, self._candidates(name, value_type, 0))
            simplest = list(itertools.islice(values, 1))
            others = values if self._edges else itertools.filterfalse(_is_edge, values)
            many = isinstance(value_type, MapType) or name in self.hints.parsed
            limit = (MAPS_MAX if many else VALUES_MAX) * self._limit_factor
            self.hints.generated[key] = [*simplest, *itertools.islice(others, limit - 1)]
        return self.hints.generated[key]

    def documents(self, name: str, value_type: Type, codecs: Codecs) -> list[object]:
        """Return the values of a parameter that its calls of `from_json(name, T)` accept."""
        texts = [
            to_json(codecs.to_wire(codecs.to_wire.renamed(value, declared)))
            for declared in dict.fromkeys(self.hints.decoded.get(name, ()))
            for value in self.of(name, codecs.of(declared))
        ]
        forms = ((json.loads(text), text.encode(), text) for text in texts)
        return [*_accepted(value_type, candidates)[:1] for candidates in forms]

    def _candidates(self, name: str, value_type: Type, depth: int) -> Iterable[object]:
        """Return candidate values of a type, simplest first. Some may be invalid.

        `name` is that of the parameter or field, and `depth` its nesting.
        """
        match value_type:
            case t.RecordType() if value_type.options.is_form:
                return self._forms(value_type, depth)
            case t.OptionalType() | t.ListType() if depth > 3:  # ends a recursive type
                return [None if value_type.optional else []]
            case SumType() if depth > 3:
                return self._variants(value_type, NESTING_MAX + 1)
            case ConstrainedType():
                plain = list(self._candidates(name, value_type.inner, depth))
                return _accepted(value_type, [*_at_bounds(value_type, plain), *plain])
            case t.FormattedType():
                return scalars.SCALARS[value_type.name].samples
            case SumType():
                return self._variants(value_type, depth)
            case t.OptionalType():
                return [*self._candidates(name, value_type.inner, depth), None]
            case t.StringType():
                return self.ids if self.is_id(name, value_type) else self._string_values(name)
            case t.BytesType():
                return [item.encode() for item in (*TEXTS[:2], *self.sized_strings(name), "")]
            case t.IntType():
                return self._integers(name)
            case t.FloatType():
                wider = (*ROUNDING, *self._boundary_numbers()) if self._wide else ()
                return [*FRACTIONS, *map(float, (*self._nearby_numbers(name), *wider))]
            case t.DecimalType():
                numbers = (
                    *FRACTIONS,
                    *self._nearby_numbers(name),
                    *(ROUNDING if self._wide else ()),
                )
                return [Decimal(repr(number)) for number in numbers]
            case t.BoolType():
                return (True, False)
            case t.ListType():
                inner = list(self._candidates(_singular(name), value_type.item, depth + 1))[:2]
                sizes = self.hints.lengths.get(name, ()) if self._wide else ()
                sized = [inner[:1] * size for size in sizes]
                return [*([item] for item in inner), [], [*inner], *sized, inner[:1] * 2]
            case t.RecordType():
                return self._records(value_type, depth)
            case t.MapType():
                return self._maps(sorted(self.hints.read.get(name, ())))
        return [self._simplest(name)]

    def _forms(self, value_type: Type, depth: int) -> list[object]:
        """Return forms that a request can produce: valid ones, and one that was sent empty."""
        record = form_record(value_type)
        assert record is not None
        values: list[Any] = self._records(record, depth)
        valid = [filled_form(record, value) for value in values]
        return [*valid[:2], submitted_form(record, Form()), *valid[2:]]

    def _variants(self, value_type: SumType, depth: int) -> list[object]:
        """Return each variant with its simplest fields, and then with others."""
        groups: list[Iterable[Variant]] = []
        for variant in value_type.variants.values():
            empty = Variant(value_type.name, variant.name, () if variant.is_tuple else None)
            payloads: list[Any] = self._records(value_type.payloads[variant.name], depth)
            groups.append(map(empty.with_payload, payloads) if variant.fields else [empty])
        return [
            variant
            for row in itertools.zip_longest(*groups)
            for variant in row
            if variant is not None
        ]

    def _string_values(self, name: str) -> list[str]:
        """Return the strings that `name` is compared with, and at least one other string."""
        hints = self.hints
        if name in hints.parsed:
            return list(map(json.dumps, self._maps(sorted(hints.read.get(hints.parsed[name], ())))))
        compared = list(dict.fromkeys((*hints.texts.get(name, ()), *hints.formats.get(name, ()))))
        sized = self.sized_strings(name)
        if not self._wide:
            needs_two = name in hints.distinguished or (self._edges and hints.thorough)
            plain = TEXTS[:2] if needs_two else TEXTS[:1]
            return [*compared[: VALUES_MAX - 1], *plain, *sized[:1]]
        elsewhere = (*texts for texts in hints.texts.values())
        return [
            *dict.fromkeys(
                (*compared, *TEXTS, *sized, self.ids[0], "", *(() if compared else elsewhere))
            )
        ]

    def sized_strings(self, name: str) -> list[str]:
        """Return strings with the lengths that the program compares that of `name` with."""
        return [TEXTS[0] * size for size in dict.fromkeys(self.hints.lengths.get(name, ())) if size]

    def _maps(self, fields: list[str]) -> list[object]:
        """Return a simplest map per choice of ids, its one-field variations, and the empty map."""
        ids = [name for name in fields if self._is_id_name(name)][:2]
        simple = {name: self._simplest(name) for name in fields}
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
        """Return the values to try for an untyped field, other than its simplest one."""
        hints = self.hints
        values: list[object] = [*hints.texts.get(name, ())[1:]]
        may_be_number = name in hints.distinguished or self._wide
        if name in hints.numbers or (may_be_number and name not in hints.texts):
            values += self._integers(name)[1:]
        return [value for value in values if self._edges or not _is_edge(value)][
            : 2 * self._limit_factor
        ]

    def _integers(self, name: str) -> list[int]:
        """Return small integers, comparison boundaries, and the program's largest literal below a
        million, which stands for an amount that a balance does not cover.
        """
        near = [int(value) for value in self._nearby_numbers(name)]
        common = [
            number
            for number in self.hints.common
            if isinstance(number, int) and 2 < number < 1_000_000
        ]
        numbers = [*NUMBERS, *near[:2], *([max(common)] if common else []), *near[2:]]
        return list(dict.fromkeys([*numbers, *self._boundary_numbers()])) if self._wide else numbers

    def _boundary_numbers(self) -> Iterator[int]:
        """Yield the program's numbers and their neighbors, also divided by its factors."""
        hints = self.hints
        compared = [*values for values in hints.numbers.values()]
        numbers = [int(value) for value in dict.fromkeys([*compared, *hints.common])]
        shares = [
            number // factor
            for number in map(int, compared)
            for factor in hints.factors
            if factor > 1
        ]
        for number in (*shares, *numbers):
            if number > 1:
                yield from (number, number + 1, number - 1)
        yield from ROUND

    def _nearby_numbers(self, name: str) -> list[int | float]:
        """Return each number that `name` is compared with, followed by its two neighbors."""
        compared = dict.fromkeys(self.hints.numbers.get(name, ()))
        return [near for value in compared for near in (value, value + 1, value - 1)]

    def _is_id_name(self, name: str) -> bool:
        return name == "id" or name.endswith("_id") or name in self.hints.ids

    def _simplest(self, name: str) -> object:
        """Return the simplest value for an untyped parameter or field."""
        if self._is_id_name(name):
            return IDS[0]
        return self.hints.texts[name][0] if name in self.hints.texts else 1

    def _records(self, value_type: Type, depth: int) -> list[object]:
        """Return the simplest record, one whose fields differ, then one-field variations."""
        assert isinstance(value_type, RecordType)
        if depth > NESTING_MAX:
            return []
        fields = {
            name: list(self._candidates(name, inner, depth + 1))
            for name, inner in value_type.fields.items()
        }
        simple = {name: values[0] for name, values in fields.items() if values}
        others = []
        for name, values in fields.items():
            variations = values[1:] if self._wide else values[1:3] + _with_duplicate(values)
            others += [{**simple, name: value} for value in variations]
        absent = (
            [{}, *({name: value} for name, value in simple.items())] if value_type.partial else []
        )
        # Handlers often require two ids to differ, or two numbers to be in order.
        taken: Counter[str] = Counter()
        spread = {}
        for name, first in simple.items():
            spread[name] = fields[name][taken[repr(first)] % min(2, len(fields[name]))]
            taken[repr(first)] += 1
        if spread == simple:
            return [simple, *absent, *others]
        return [simple, spread, *absent, *others]


def _accepted(value_type: Type, values: Iterable[object]) -> list[object]:
    """Return the distinct values that a type accepts, as it converts them."""
    return list(_each_accepted(value_type, values))


def _each_accepted(value_type: Type, values: Iterable[object]) -> Iterator[object]:
    """Yield the items of `_accepted`. Few of a record's many candidates are used."""
    seen = set()
    for value in values:
        try:
            accepted = value_type.accept(value)
        except TypeMismatch:
            continue
        if (text := repr(accepted)) not in seen:
            seen.add(text)
            yield accepted


@cache
def _random_scalars(declared: TypeName) -> list[object]:
    rng = Random(0)
    return [constrained_scalar(rng, declared) for _ in range(_DRAWS)]


def _at_bounds(value_type: ConstrainedType, plain: list[object]) -> list[object]:
    """Return the two simplest of `plain` that are valid, then candidates at the constraints."""
    declared = TypeName(value_type.name, constraints=tuple(value_type.constraints))
    if needed := constrained_file(declared):
        plain = [file | needed for file in plain if isinstance(file, dict)]
    simplest = list(itertools.islice(_each_accepted(value_type, plain), 2))
    if needed or "max_size" in dict(value_type.constraints):
        return simplest
    if value_type.name.startswith(("List", "Map")):
        least = min(int(dict(value_type.constraints).get("min_length", 0)), LENGTH_MAX)
        return [*simplest, *(value[:1] * least for value in plain if isinstance(value, list))]
    if value_type.name in ("String", "Bytes"):
        others = _accepted(value_type, _random_scalars(declared)) if len(simplest) < 2 else []
        return [*simplest, *others][:2]
    drawn: list[Any] = _accepted(value_type, _random_scalars(declared))
    bounds = [min(drawn), max(drawn)] if drawn else []
    # A large number may be the length of a loop, which would use up the search's time.
    return [*simplest, *(bound for bound in bounds if abs(bound) <= LIMIT_MAX or not simplest)]


def _with_duplicate(values: list[object]) -> list[object]:
    """Return, from the candidate values of a list, the one that contains an item twice."""
    return [value for value in values[3:][-1:] if isinstance(value, list)]


def _is_edge(value: object) -> bool:
    """Return whether a value is an edge case: absent, empty, zero or negative."""
    if isinstance(value, bool):
        return False
    return value in (None, [], {}, "") or (isinstance(value, int | float) and value <= 0)


def _singular(name: str) -> str:
    return name[:-1] if name.endswith("s") else name
