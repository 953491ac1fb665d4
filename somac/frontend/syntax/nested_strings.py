"""Strings inside the interpolations of another string: `"tags: {join(tags, ", ")}"`.

The lexer masks their quotes and backslashes, so the grammar sees one ordinary string, and the outer
string's escapes leave them alone.
"""

import re

from ..base import limits

_MASK = str.maketrans('"\\', "\ud802\ud803")  # no source contains a surrogate
_UNMASK = {mask: character for character, mask in _MASK.items()}
_IN_STRING = re.compile(r'\\.|\{\{|\{(?= *[\w(\[!])(?! +[\w-]+ *:)|["\n]')
_IN_CODE = re.compile(r'\\.|[{}"\n]')


def masked_string(text: str, start: int) -> str | None:
    """Return the string literal at `start` with its inner strings masked.

    Return None unless all of its interpolations and strings end on that line. `"{" + x + "}"` has
    no interpolation, because one starts with a name, a number or a bracket.
    """
    unclosed, parts, position = ['"'], ['"'], start + 1
    while unclosed:
        in_string = unclosed[-1] == '"'
        pattern = _IN_STRING if in_string else _IN_CODE
        token = pattern.search(text, position, start + limits.NESTED_STRING_CHARACTERS)
        if token is None or token[0] == "\n":
            return None
        is_inner = unclosed.count('"') > 1
        if token[0] == ('"' if in_string else "}"):
            unclosed.pop()
        elif token[0] == '"' and text[token.start() - 1].isalnum():
            return None  # `"{name"` lacks its brace
        elif token[0] in ('"', "{"):
            unclosed.append(token[0])
        part, position = text[position : token.end()], token.end()
        parts.append(part.translate(_MASK) if is_inner or unclosed.count('"') > 1 else part)
    return "".join(parts)


def unmasked(value: str) -> str:
    """Restore the quotes and backslashes that `masked_string` has replaced."""
    return value.translate(_UNMASK) if "\ud802" in value else value
