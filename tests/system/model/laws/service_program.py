"""A generated HTTP service, whose constructs meet in the slot `items`."""

import json
import re
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple
from urllib.parse import urlencode

from tests.system.model.laws.value_types import DECLARATIONS, KEY_TYPES, TYPES, tuple_of
from tests.system.model.program_generator import indented

MAIN_CELL = "Shop"
USERS = ("ann", "bob")
MOVABLE = re.compile(r"«([^«»]*)»")
"""An innermost expression that a law may move into a `let` or a helper.

It names no local variable, writes nothing, and is in a statement that begins on its line. Its type
does not depend on an earlier test or write.
"""
_SAMPLES_PER_TYPE = 3
"""So few that calls meet at the same keys and values."""


@dataclass
class Route:
    name: str
    method: str
    parameters: dict
    """The type of each parameter, by name."""
    body: str
    result: str = ""
    access: str = "user"
    cell: str = MAIN_CELL
    weight: int = 1
    """How often a scenario calls it."""

    def source(self):
        result = f" -> {self.result}" if self.result else ""
        embed = ", embed" if self.method != "GET" and self.parameters else ""
        annotations = f'{self.method} "/{self.name}", {self.access}{embed}'
        head = f"on {self.name}({declared(self.parameters)}){result} [{annotations}]"
        return f"// Serves {self.name}.\n{head} {{\n{self.body}\n}}"


class Call(NamedTuple):
    method: str
    target: str
    body: str | None = None
    user: str | None = None
    media_type: str = "application/json"

    def __str__(self):
        return f"{self.method} {self.target} {self.body or ''} as {self.user}"


class Field(NamedTuple):
    """A field of `Draft` and `Item`. Its `presence` is "required", "optional" or "default"."""

    name: str
    type: str
    presence: str = "required"

    def source(self):
        suffixes = {"required": "", "optional": "?", "default": f" = {TYPES[self.type].default}"}
        return f"{self.name}: {self.type}{suffixes[self.presence]}"


@dataclass
class Cell:
    slots: dict = field(default_factory=dict)
    """The type and the list of properties of each slot, by name."""
    sections: list = field(default_factory=list)
    options: str = ""


def declared(parameters):
    """Return the source of a parameter list."""
    return ", ".join(f"{name}: {type_name}" for name, type_name in parameters.items())


class ServiceProgram:
    """The parts of a program. Constructs add to them, and laws rewrite them."""

    def __init__(self, seed):
        self.rng = Random(f"service/{seed}")
        self.traits = set()
        """The names of its types, key types and constructs, for the coverage report."""
        self.declarations = list(DECLARATIONS)
        """The top-level declarations other than `cells`."""
        self.cells = {MAIN_CELL: Cell()}
        self.routes = []
        self.last_calls = []
        """The calls of routes whose arguments are not simply sent by name."""
        self.pending = []
        """Conditions of which one is true while a job or a timeout is about to run."""
        self.moved = {}
        """The file of each top-level declaration that is not in the main one, by its position."""
        self.library = ""
        """A file that only the main one reaches, through another one."""
        self.slot_separator = ""
        self.main_cell = ""
        """The cell with the option `main`, if any."""
        self.qualifies_slots = False
        self.item_readers = "true"
        """The condition of the policy for reading `items`."""
        self.excluded_laws = set()
        """The laws that do not hold for the variant of a construct that it has drawn."""
        self.samples = {
            name: self.rng.sample(kind.samples, min(_SAMPLES_PER_TYPE, len(kind.samples)))
            for name, kind in TYPES.items()
        }
        """The values that calls send, by the name of the parameter or else by its type."""
        self.key = self.draw_key("key")
        self.fields = [self._draw_field(f"f{number}") for number in range(4)]

    def draw_type(self):
        name = self.rng.choice(list(TYPES))
        self.traits.add(f"type {name}")
        return name

    def draw_key(self, name):
        """Return the parameters that make up a key of a random type."""
        parts = self.rng.choice(KEY_TYPES)
        self.traits.add(f"key {tuple_of(parts)}")
        for number, part in enumerate(parts):
            self.samples[f"{name}{number}"] = self.samples[part][: 2 if len(parts) > 1 else None]
        return {f"{name}{number}": part for number, part in enumerate(parts)}

    def _draw_field(self, name):
        type_name = self.draw_type()
        presences = ["required", "optional"] + (["default"] if TYPES[type_name].default else [])
        presence = self.rng.choice(presences)
        self.traits.add(f"{presence} field")
        return Field(name, type_name, presence)

    def add_slot(self, name, type_source, *properties, cell=MAIN_CELL):
        self.cells.setdefault(cell, Cell()).slots[name] = type_source, ["persistent", *properties]

    def add_property(self, slot, source):
        self.cells[MAIN_CELL].slots[slot][1].append(source)

    def add_section(self, source, cell=MAIN_CELL):
        self.cells.setdefault(cell, Cell()).sections.append(self._expanded(source))

    def add_route(self, signature, parameters, body, **options):
        """Add a route with a `signature` such as "GET show -> Item"."""
        method, name, *result = signature.replace(" -> ", " ").split(" ", 2)
        route = Route(name, method, parameters, self._expanded(body), *result, **options)
        self.cells.setdefault(route.cell, Cell())
        self.routes.append(route)

    def _expanded(self, source):
        """Replace `$key`, `$args` and `$params` by the key of `items` in that form."""
        source = source.replace("$key", tuple_of(list(self.key)))
        return source.replace("$args", ", ".join(self.key)).replace("$params", declared(self.key))

    def top_level(self):
        """Return the source of each top-level declaration."""
        fields = "\n".join(field.source() for field in self.fields)
        cells = [self._cell_source(name, cell) for name, cell in self.cells.items()]
        return [f"cell type Draft {{\n{fields}\n}}", *self.declarations, *cells]

    def _cell_source(self, name, cell):
        slots = [f"{slot}: {kind} [{', '.join(rest)}]" for slot, (kind, rest) in cell.slots.items()]
        memory = ["memory {", *(slot + self.slot_separator for slot in slots), "}"] if slots else []
        routes = [route.source() for route in self.routes if route.cell == name]
        options = cell.options
        if name == self.main_cell:
            options = options.replace("[", "[main, ", 1) or "[main] "
        return "\n".join([f"cell {name} {options}{{", *memory, *cell.sections, *routes, "}"])

    def _with_qualified_slots(self, parts):
        """Return the declarations by file with `Cell.slot`, and with a namesake of each slot."""
        owners = {slot: name for name, cell in self.cells.items() for slot in cell.slots}
        names = "|".join(owners)
        slot = rf'(?<![\w."])(?:{names})\b'  # not "items.csv"
        use = re.compile(rf"{slot}(?=\.\w|\[)|(?:(?<= in | of | -> )|(?<=rows\()){slot}")
        qualified = {
            path: [use.sub(lambda name: f"{owners[name[0]]}.{name[0]}", x) for x in sources]
            for path, sources in parts.items()
        }
        slots = "".join(f"{name}: Map<Int, Bool> [ephemeral, public]\n" for name in owners)
        qualified["app.cell"].append(f"cell Twins [local] {{\nmemory {{\n{slots}}}\n}}")
        return qualified

    def files(self):
        """Return the text of each source file, by its path."""
        modules = ["app", *(f"lib::{name}" for name in sorted(set(self.moved.values())))]
        parts = {
            f"{module.replace('::', '/')}.cell": [f"use {x}" for x in modules if x != module]
            for module in modules
        }
        if self.library:
            parts["app.cell"].append("use lib::gate")
            parts |= {"lib/gate.cell": ["use lib::other"], "lib/other.cell": [self.library]}
        for position, source in enumerate(self.top_level()):
            path = f"lib/{self.moved[position]}.cell" if position in self.moved else "app.cell"
            parts.setdefault(path, []).append(re.sub("[«»]", "", source))
        if self.qualifies_slots:
            parts = self._with_qualified_slots(parts)
        return {path: indented("\n".join(sources)) for path, sources in parts.items()}

    def draw_calls(self):
        """Return a scenario: some writes, all routes in a random order, and then every read."""
        mixed = [route for route in self.routes for _ in range(route.weight)]
        self.rng.shuffle(mixed)
        first = [route for route in self.routes[::-1] if route.method == "PUT" for _ in range(3)]
        last = [route for route in self.routes if route.method == "GET" and route.weight]
        calls = [self._draw_call(route) for route in first + mixed]
        calls += [self._draw_call(route, is_valid=True) for route in last]
        return calls + self.last_calls

    def _draw_call(self, route, is_valid=False):
        arguments = {
            name: self._draw_value(name, type_name)
            for name, type_name in route.parameters.items()
            if type_name != "Request"
        }
        if arguments and self.rng.random() < 0.04:
            spoiled = self.rng.choice(list(arguments))
            arguments |= {} if is_valid else {spoiled: [["invalid"]]}
        (user,) = self.rng.choices([*USERS, None], [24, 6, 1])
        if route.method != "GET":
            return Call(route.method, f"/{route.name}", json.dumps(arguments), user)
        query = {k: v if isinstance(v, str) else json.dumps(v) for k, v in arguments.items()}
        return Call("GET", f"/{route.name}?{urlencode(query)}", None, user)

    def _draw_value(self, name, type_name):
        rng = self.rng
        if type_name not in ("Draft", "Patch<Draft>"):
            return rng.choice(self.samples.get(name) or self.samples[type_name])
        return {
            name: rng.choice(self.samples[kind] + ([None] if presence == "optional" else []))
            for name, kind, presence in self.fields
            if (type_name, presence) == ("Draft", "required") or rng.random() < 0.6
        }
