"""Parses the signatures in `builtin_table.py`, which are written like those of handlers.

    sha256(text: String | Bytes, encoding: PlainString?) -> String

A parameter may be omitted if it has a default, or a type with `?`, which also accepts `()`. One
that ends in `…` takes any number of arguments, and two such parameters alternate. A builtin has a
signature for each way to call it.

A new builtin needs nothing more. The other forms keep released programs compiling, and the manual
does not show them:

* `maybe String` also accepts an optional or a union, provided that the value can be a String.
* `Int [Decimal]` does the same only for a union with Decimal.
* `as String` accepts every value, which the builtin converts or ignores. One of another type gets
  the error A502. Only a lambda is never taken for a `FieldName`.
* A value that fails one of these three is A501, and not a type mismatch.
* A signature after `also` is accepted too.
"""

import re
from functools import cache
from typing import NamedTuple

from somart.core.values.scalars import FORMATS, NUMBERS

PLAIN_STRING, FIELD_NAME, UNIT = "PlainString", "FieldName", "()"
_STRINGS = (PLAIN_STRING, *FORMATS)
_PRINTABLE = (*_STRINGS, *NUMBERS, "Bool", "Variant")

TYPES: dict[str, tuple[str, ...]] = {
    **{name: (name,) for name in (*NUMBERS, *FORMATS, "Bool", "Bytes", "List", UNIT)},
    **{name: (name,) for name in ("Map", "Variant", "Lambda")},
    "Number": tuple(NUMBERS),
    "String": _STRINGS,
    PLAIN_STRING: (PLAIN_STRING,),  # a zone, an encoding or the like, and so no UUID or time
    FIELD_NAME: _STRINGS,  # the name of a field of the rows
    "Time": ("Int", PLAIN_STRING, "Date", "DateTime"),
    "Id": (*_STRINGS, *NUMBERS, "Variant"),
    "Text": _PRINTABLE,  # what has an obvious form as a String
    "Key": (*_PRINTABLE, "Tuple"),
    "Data": (*_PRINTABLE, "Bytes", "List", "Map", UNIT),  # all but a lambda
    "File": ("File",),  # a Map that has the fields of a File
    "Upload": ("Upload",),  # a File, or an item of a request's `files`
    "Type": ("Type",),  # a type that is written as an argument, such as `List<Row>`
    "Machine": _STRINGS,
}
"""The types that a parameter can have besides `Any`, each with the kinds of values in it."""

_DOCUMENTED_AS = {
    PLAIN_STRING: "String",
    FIELD_NAME: "String",
    "Machine": "String",
    "Text": "String",
    "Key": "String",
    "Data": "Any",
    "Upload": "File",
    "Time": "DateTime | Date | String | Int",
    "Id": "String | Number | Variant",
}
_SELECTORS = ("Type", "Machine")
_SIGNATURE = re.compile(r"(?:(also) )?(\w+)\((.*?)\)(?: -> (.+))?")
_PARAMETER = re.compile(r"(\w+): (?:(maybe|as) )?([^=\[…]+?)(?: \[(.+)\])?(?: = (.+))?(…)?")
_LIST_OF = re.compile(r"List<(.+)>")


class Parameter(NamedTuple):
    """A parameter of a builtin. `leniency` is "", "maybe" or "as"."""

    name: str
    leniency: str
    type: str
    tolerated: str  # the type in square brackets
    default: str
    repeats: bool

    @property
    def is_required(self) -> bool:
        return not (self.default or self.repeats or self.type.endswith("?"))

    @property
    def is_any(self) -> bool:
        return self.type in ("Any", "Any?")

    @property
    def item_type(self) -> str:
        """The type of the items of a List argument, or "" if any will do."""
        listed = _LIST_OF.search(self.type)
        return listed[1] if listed else ""

    @property
    def documented_type(self) -> str:
        return re.sub(r"\w+", lambda word: _DOCUMENTED_AS.get(word[0], word[0]), self.type)

    def __str__(self) -> str:
        if self.default:
            return f"{self.name}: {self.documented_type.removesuffix('?')} = {self.default}"
        if self.type.endswith("?") and "|" in self.documented_type:
            return f"{self.name}: ({self.documented_type.removesuffix('?')})?"
        return f"{self.name}: {self.documented_type}"


class Signature(NamedTuple):
    """One way to call a builtin. `label` is "" if it is documented, and else "also"."""

    label: str
    name: str
    parameters: tuple[Parameter, ...]
    result: str

    @property
    def required_args(self) -> int:
        return sum(parameter.is_required for parameter in self.parameters)

    @property
    def repeated(self) -> tuple[Parameter, ...]:
        """The parameters that take turns for all further arguments."""
        return tuple(parameter for parameter in self.parameters if parameter.repeats)

    @property
    def has_selector(self) -> bool:
        """Whether the second argument is a type or a state machine, which the compiler reads."""
        return len(self.parameters) > 1 and self.parameters[1].type.rstrip("?") in _SELECTORS

    def takes(self, count: int) -> bool:
        """Return whether a call may have this many arguments."""
        has_room = bool(self.repeated) or count <= len(self.parameters)
        return has_room and count >= self.required_args

    def parameter(self, position: int) -> Parameter | None:
        """Return the parameter for the argument at a position, or None if there is none."""
        if position < len(self.parameters):
            return self.parameters[position]
        if repeated := self.repeated:
            return repeated[(position - len(self.parameters)) % len(repeated)]
        return None

    def __str__(self) -> str:
        listed = [str(parameter) for parameter in self.parameters]
        if self.repeated:
            listed.append("…")
        return f"{self.name}({', '.join(listed)}) -> {self.result}"


def parse_signature(text: str) -> Signature:
    """Return the signature on one line. Raises ValueError if it lacks a type or a result."""
    parsed = _SIGNATURE.fullmatch(text)
    if parsed is None or not (parsed[1] or parsed[4]):
        raise ValueError(f"`{text}` is not a signature with a result")
    label, name, listed, result = parsed.groups("")
    parameters = tuple(_parameter(written) for written in listed.split(", ") if written)
    return Signature(label, name, parameters, result)


@cache
def _parameter(text: str) -> Parameter:
    parsed = _PARAMETER.fullmatch(text)
    if parsed is None:
        raise ValueError(f"`{text}` is not a parameter with a type")
    name, leniency, declared, tolerated, default, dots = parsed.groups("")
    return Parameter(name, leniency, declared, tolerated, default, repeats=bool(dots))


@cache
def kinds_in(declared: str) -> frozenset[str]:
    """Return the kinds of values in a parameter's type. Raises KeyError for an unknown name."""
    names = _LIST_OF.sub("List", declared).replace("?", f" | {UNIT}").split(" | ")
    return frozenset(*TYPES[name] for name in names if name)
