"""Generates types, their values in canonical JSON, and mutations. It uses no product code."""

from random import Random
from typing import NamedTuple

SCALARS = {
    "String": ["tea", "007", 'a, "b"\n', "=1+1", "é😀", "null", "[bug]", "{}", " x "],
    "Int": [0, -7, 2**70],
    "Float": [0.5, -2.0, 1e-9, 1e22],
    "Decimal": ["0", "19.90", "-0.000000001", "123456789012345678901234.5"],
    "Bool": [True, False],
    "Bytes": ["+/8A", "dGVh", "/w=="],
    "UUID": ["1b4e28ba-2fa1-41d2-883f-0016d3cca427"],
    "Date": ["2028-02-29", "0001-01-01"],
    "DateTime": ["2028-02-29T09:30:00.250Z"],
    "String [min_length(2), max_length(3)]": ["ab", "😀😀😀"],
    'String [pattern("^[a-c]{2}=(x|y)$")]': ["ab=x"],
    "String [time_zone]": ["Europe/Berlin", "UTC"],
    "String [email]": ["ann+x@mail.example"],
    "Int [ge(1), lt(5)]": [1, 4],
    "Float [gt(0), le(1.5)]": [0.25, 1.5],
    "Decimal [ge(0.1)]": ["0.10", "7"],
}
KEYS = {"String": ["a", "b c"], "Int": ["-1", "10"], "Date": SCALARS["Date"]}
JUNK = [
    None,
    True,
    0,
    5,
    -1,
    2.5,
    "",
    "5",
    "true",
    "Nonsense",
    "V0",
    "2027-02-29",
    [],
    [None],
    {},
    {"x": 1},
]


class Generated(NamedTuple):
    text: str
    draw: object
    in_url: bool = False


class TypeGenerator:
    def __init__(self, seed):
        self.rng = Random(seed)
        self.declarations = []

    def type(self, depth=3):
        makers = [self.scalar, self.scalar, self.enum]
        if depth > 0:
            makers += [self.optional, self.list, self.map, self.record, self.sum, self.page]
        return self.rng.choice(makers)(depth - 1)

    def _declare(self, body):
        name = f"T{len(self.declarations)}"
        self.declarations.append(f"cell type {name} {{ {body} }}")
        return name

    def scalar(self, _depth):
        text = self.rng.choice(list(SCALARS))
        return Generated(text, lambda: self.rng.choice(SCALARS[text]), text != "Bytes")

    def enum(self, _depth):
        name = self._declare('variants { V0 = "in progress", V1, V2 = "2" }')
        return Generated(name, lambda: self.rng.choice(["in progress", "V1", "2"]), True)

    def optional(self, depth):
        inner = self.rng.choice([self.scalar, self.enum, self.record])(depth)
        name, space, constraints = inner.text.partition(" ")
        return Generated(
            f"{name}?{space}{constraints}", lambda: self.rng.choice([None, inner.draw()])
        )

    def list(self, depth):
        item, bound = self.type(depth), self.rng.choice(["", " [max_length(2)]"])
        return Generated(
            f"List<{item.text}>{bound}", lambda: [item.draw() for _ in range(self.rng.randrange(3))]
        )

    def map(self, depth):
        item, name = self.type(depth), self.rng.choice([*KEYS, None])
        key = Generated(name, lambda: self.rng.choice(KEYS[name])) if name else self.enum(0)
        return Generated(
            f"Map<{key.text}, {item.text}>",
            lambda: {key.draw(): item.draw() for _ in range(self.rng.randrange(3))},
        )

    def record(self, depth):
        fields = {name: self.type(depth) for name in "abc"[: self.rng.randint(1, 3)]}
        name = self._declare(", ".join(f"{name}: {one.text}" for name, one in fields.items()))
        share = self.rng.choice([1, 1, 0.5])
        return Generated(
            name if share == 1 else f"Patch<{name}>",
            lambda: {key: one.draw() for key, one in fields.items() if self.rng.random() < share},
        )

    def page(self, depth):
        item = self.type(depth)
        return Generated(f"Page<{item.text}>", lambda: {"items": [item.draw()], "total": 1})

    def sum(self, depth):
        a, b, c = self.type(depth), self.type(depth), self.enum(0)
        name = self._declare(
            f'variants {{ V0, V1({a.text}) = "one", V2({a.text}, {b.text}), V3 {{ n: {c.text} }} }}'
        )
        return Generated(
            name,
            lambda: self.rng.choice(
                ["V0", {"one": a.draw()}, {"V2": [a.draw(), b.draw()]}, {"V3": {"n": c.draw()}}]
            ),
        )

    def mutated(self, value):
        """Return a value with one part replaced, removed or added."""
        rng, choice = self.rng, self.rng.random()
        if type(value) is dict and value and choice < 0.9:
            key = rng.choice(sorted(value))
            if choice < 0.1:
                return {name: item for name, item in value.items() if name != key}
            if choice < 0.2:
                return {**value, rng.choice(["extra", "_type", "01"]): value[key]}
            return {**value, key: self.mutated(value[key])}
        if type(value) is list and value and choice < 0.9:
            return value * 3 if choice < 0.2 else [*value[:-1], self.mutated(value[-1])]
        return rng.choice(JUNK)
