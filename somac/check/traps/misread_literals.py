"""Literals that a builtin reads differently than other languages do."""

import re
from collections.abc import Iterator

from ...analyses.argument_sources import argument_sources, only_literal
from ...frontend import nodes as n
from ...frontend.base.spelling import misspelt
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...typecheck.rules.literal_parsers import option_positions, option_problem
from ..context import CheckContext
from .findings import BuiltinUse, builtin_uses, trap

_LOOKS_LIKE_REGEX = re.compile(r"\\[sdwSDW][+*]|^\\[sdwSDW]$|\[\^?(a-z|A-Z|0-9)|\[.+\]\+$|^\^.+\$$")
_IN_SLASHES = re.compile(r"/[^/]+/(i|g|gi|ig|gm)|/\^.*/[a-z]*")
_ASCII_WORDS = re.compile(r"\\[wW]")
_WORD_AT_EDGE = re.compile(r"^\(*(\\b|\[?\\w)|(\\b|\\w[^\]()]*\]|\\w)[+*)]*$")
_EMAIL = re.compile(r"(\\w|[\])])([+*]|\{[0-9,]+\})\)*@")
_LETTER_BEYOND_ASCII = re.compile(r"\\p\{?L|[^\W\x00-\x7f]")
_FOREIGN_GROUP = re.compile(r"\\[1-9]|\\g<|(?<!\$)\$&")
_INTERPOLATED_GROUP = re.compile(r"(?<!\$)\$\{[0-9]\}\w")
_NO_SEPARATOR = re.compile(r"[A-Za-z][A-Za-z_-]+|[$€£¥%]")


def check_misread_literals(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the calls of builtins in one body."""
    for use in builtin_uses(context, body):
        if len(use.args) < 2:
            continue
        yield from _invalid_alternatives(use)
        if use.name.startswith("regex_"):
            yield from _foreign_regex(use)
            yield from _ascii_words(use)
            yield from _ascii_boundary(use)
        elif use.name in ("split", "replace") and _LOOKS_LIKE_REGEX.search(_text(use, 1)):
            message = f"`{use.name}` searches for exactly this text, not for a pattern"
            yield trap("A503", message, use.args[1], f"call `regex_{use.name}`")
        elif use.name == "format_number" and _NO_SEPARATOR.fullmatch(use.string(2) or ""):
            message = f'format_number: "{use.string(2)}" is put between the thousands'
            fix = 'pass options such as `{ thousands: ",", decimal: ".", rounding: "half_even" }`'
            yield trap("A503", message, use.args[2], fix)
        elif use.name == "without":
            yield from _missing_keys(use)


def _sources(use: BuiltinUse, position: int) -> list[n.Node]:
    return argument_sources(use.context.program, use.body, use.args[position])


def _text(use: BuiltinUse, position: int) -> str:
    """Return the one literal that an argument can be, or else ""."""
    return only_literal(use.context.program, use.body, use.args[position])


def _invalid_alternatives(use: BuiltinUse) -> Iterator[Diagnostic]:
    """Report `zone ?? "Berlin"`. A literal from further away may be tested before it arrives."""
    for position in option_positions(use.name, len(use.args)):
        argument = use.args[position]
        if not isinstance(argument, n.Binary | n.If | n.Match):
            continue
        written = set(map(id, use.context.nodes(argument)))
        for source in _sources(use, position):
            text = literal_string(source) if id(source) in written else None
            if text and (message := option_problem(use.name, len(use.args), position, text)):
                yield trap("A503", message, source, "correct the value")


def _foreign_regex(use: BuiltinUse) -> Iterator[Diagnostic]:
    pattern = _text(use, 1)
    if not pattern and _LOOKS_LIKE_REGEX.search(use.string(0) or ""):
        message = f"`{use.name}` takes the text first, and then the pattern"
        yield trap("A503", message, use.args[0], "pass the pattern as the second argument")
    elif _IN_SLASHES.fullmatch(pattern):
        fix = 'remove them, and write flags as in "(?i)abc"; `[/]` matches a slash'
        yield trap("A503", "the slashes are a part of this pattern", use.args[1], fix)
    if reference := _FOREIGN_GROUP.search(use.string(2) or ""):
        message = f"`{reference[0]}` is copied to the result, and refers to no group"
        yield trap("A503", message, use.args[2], "write `$1` for a group, or `$0` for the match")
    elif use.args[2:] and _INTERPOLATED_GROUP.search(use.args[2].span.text):
        message = "these braces interpolate, so what follows becomes a part of the group's name"
        yield trap("A503", message, use.args[2], "double them, as in `${{1}}x`")


def _ascii_words(use: BuiltinUse) -> Iterator[Diagnostic]:
    if use.name in ("regex_test", "regex_match") or use.body.is_test:
        return
    pattern = _text(use, 1).replace("\\\\", "/")  # an escaped backslash begins no class
    if _EMAIL.search(pattern):
        return  # addresses are ASCII by convention, unlike the name in a mention such as `@\w+`
    # Between delimiters, a word is found whole or not at all, as by a test.
    if r"\W" not in pattern and r"[^" not in pattern and not _WORD_AT_EDGE.search(pattern):
        return
    if escape := _ASCII_WORDS.search(pattern):
        message = f'`{escape[0]}` knows only ASCII letters, so the word "café" ends after "caf"'
        opening = "[^" if escape[0] == r"\W" else "["
        explicit = f"{opening}0-9A-Za-z_]"
        fix = rf"match `{opening}\pL\pM\pN_]` for words of any language, or `{explicit}` for ASCII"
        yield trap("A508", message, use.args[1], fix)


def _ascii_boundary(use: BuiltinUse) -> Iterator[Diagnostic]:
    pattern = _text(use, 1).replace("\\\\", "/")  # an escaped backslash begins no boundary
    if r"\b" in pattern and _LETTER_BEYOND_ASCII.search(pattern):
        message = r'`\b` knows only ASCII letters, so it finds the end of "café" after "caf"'
        fix = r"`\pL+` alone finds words; around a given one, write `(?:^|\PL)` and `(?:\PL|$)`"
        yield trap("A508", message, use.args[1], fix)


def _missing_keys(use: BuiltinUse) -> Iterator[Diagnostic]:
    """Report a typo or a nested field. Other names may be in a List that several records share."""
    declarations = use.context.types.declarations
    if not (fields := declarations.fields(use.type(0))):
        return
    nested = {name for field in fields.values() for name in declarations.fields(field) or ()}
    for position, argument in enumerate(use.args[1:], 1):
        for source in _sources(use, position):
            keys = source.items if isinstance(source, n.ListLit) else [source]
            for name in filter(None, map(literal_string, keys)):
                if name in fields:
                    continue
                message = f"this value has no field '{name}', so `without` does not remove it"
                if "." in name or name in nested:
                    fix = 'remove a nested field as in `{ ...x, user: without(x.user, "hash") }`'
                    yield trap("A503", message, argument, fix)
                elif near := misspelt(name, fields):
                    yield trap("A503", message, argument, f'write "{near}"')
