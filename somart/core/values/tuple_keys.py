"""The encoding of tuple keys as strings that sort by component (design/compiler.md).

`(7, "ink")` is stored as `(a7 'ink `. Each component ends with a space, which sorts below every
character inside one, so the encoding of a prefix is a prefix of the encoding.

* An Int starts with a letter for its number of digits: `a` upwards, or `Z` downwards if it is
  negative. A negative Int has each digit replaced by its difference from 9.
* A String starts with `'`. A character up to `!` is written as `!` and the character 64 above it.
"""

from collections.abc import Callable, Iterable
from functools import cache
from string import ascii_lowercase

from ..base.generated_modules import generated_function
from ..base.lazy_pattern import lazy_pattern
from .string_order import PRECISE_LENGTH, from_sortable, sortable
from .value_types import Value

INT_DIGITS = 26
"""The most digits of an Int component, one for each letter."""

_INT_BOUND = 10**INT_DIGITS
_COMPLEMENT = str.maketrans("0123456789", "9876543210")
_ESCAPES = {code: f"!{chr(code + 64)}" for code in range(ord("!") + 1)}
_SPECIAL = lazy_pattern(r"[\0-!]")
_ESCAPED = lazy_pattern("!([@-a])")
_KEY = lazy_pattern(r"\((?:(?:[A-Za-z][0-9]{1,26}|'[^ ]*) )+")
_FIRST = lazy_pattern(r"\((?:[A-Za-z][0-9]{1,26}|'[^\0- ]*)(?=[\0- ])")
_PLAIN_INT = (
    f"{{0}}.__class__ is int and 0 <= {{0}} < {_INT_BOUND}",
    "{{LETTERS[len(digits := str({0}))]}}{{digits}} ",
)
_PLAIN_STRING = (
    "{0}.__class__ is str and ({0}.isalnum() or not special({0}))",
    "'{{{0} if len({0}) != PRECISE else sortable({0})}} ",
)
"""For a component, the source of its test and of its part of an f-string."""


def fits(component: Value, declared: str) -> bool:
    """Return whether a value can be a component of a type. All but `Int` are stored as Strings."""
    if declared != "Int":
        return type(component) is str
    return type(component) is int and abs(component) < _INT_BOUND


def encode_key(components: Iterable[Value]) -> str:
    """Return the stored form of a key, or of a prefix of one. Each component must fit its type."""
    return "(" + "".join(map(_encoded, components))


@cache
def plain_key_encoder(*types: str) -> Callable[[Value], str]:
    """Generate the encoder of the usual keys, which need no sign or escape. Others give ""."""
    names = [f"part{at}" for at in range(len(types))]
    forms = [_PLAIN_INT if declared == "Int" else _PLAIN_STRING for declared in types]
    tests = " and ".join(test.format(x) for x, (test, _) in zip(names, forms, strict=True))
    stored = "".join(form.format(x) for x, (_, form) in zip(names, forms, strict=True))
    source = f"""def encode(key):
    if key.__class__ is not list or len(key) != {len(names)}:
        return ""
    [{", ".join(names)}] = key
    return f"({stored}" if {tests} else ''"""
    scope = {"LETTERS": f" {ascii_lowercase}", "special": _SPECIAL.search}
    scope |= {"PRECISE": PRECISE_LENGTH, "sortable": sortable}
    return generated_function(source, "encode", scope)


def _encoded(component: int | str) -> str:
    if isinstance(component, str):
        component = sortable(component)
        return f"'{component.translate(_ESCAPES) if _SPECIAL.search(component) else component} "
    digits = str(abs(component))
    if component >= 0:
        return f"{chr(ord('a') - 1 + len(digits))}{digits} "
    return f"{chr(ord('Z') + 1 - len(digits))}{digits.translate(_COMPLEMENT)} "


def decode_key(key: str) -> list[Value] | None:
    """Return the components of a stored key, or None if it is not a tuple key."""
    return [_decoded(part) for part in key[1:-1].split(" ")] if _KEY.fullmatch(key) else None


def _decoded(part: str) -> int | str:
    if part[0] == "'":
        if "!" not in part:
            return from_sortable(part[1:])
        return _ESCAPED.sub(lambda found: chr(ord(found[1]) - 64), part[1:])
    return int(part[1:]) if part[0] >= "a" else -int(part[1:].translate(_COMPLEMENT))


def first_component(key: str) -> tuple[str, int | str] | None:
    """Return the start of a key or bound up to the end of its first component, and that component.

    All strings from that start followed by NUL to that start followed by `!` have the same result.
    """
    found = _FIRST.match(key)
    return None if found is None else (found[0], _decoded(found[0][1:]))
