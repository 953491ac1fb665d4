"""A lenient lexer for the tokens that most programming languages share."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import NamedTuple

_TOKEN = re.compile(
    r"""
    (?P<gap>[^\S\n]+|/\*.*?\*/|//[^\n]*|\#(?![{\[])[^\n]*|(?<![\w)])--\s[^\n]*)
  | (?P<line>\n)
  | (?P<text>(?:[fFrRbBuUsS]{1,2}|\$@|@\$|[$@~])?(?:\"\"\"(?:(?!\"\"\").)*\"\"\"|'''(?:(?!''').)*'''
      |"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`))
  | (?P<number>0[xXbB][0-9a-fA-F_]+|[0-9][0-9_]*(?:\.[0-9][0-9_]*)?(?:[eE][+-]?[0-9]+)?
      (?:[A-Za-z][A-Za-z0-9]*|%(?![\w(\s]))?)
  | (?P<name>[@$]{0,2}[A-Za-z_]\w*(?:[?!](?=[(\[]|\s*(?:[)},{]|&&|\|\||$)))?)
  | (?P<symbol>(?<![\w:)\]"'?]):(?:[A-Za-z_]\w*(?!:)|[+*](?=\))))
  | (?P<op>(?:\?\?|\|\||&&|\*\*)=
      |\.\.\.|\.\.=|\.\.<|===|!==|<=>|\*\*|\?\.|\?\?|\?:|&\.|&&|\|\||\|>|!!|::|=>|->|==|!=|<=|>=
      |<>|\+\+|--|<<|>>|=~|\.\.|[-+*/%]=|:=|.)
    """,
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)


class ForeignToken(NamedTuple):
    kind: str
    word: str
    start: int
    end: int
    first: bool  # whether it starts a line


@lru_cache(maxsize=8)
def tokenize_foreign(text: str) -> list[ForeignToken]:
    """Tokenize text in any common language, skipping whitespace and comments."""
    found, first = [], True
    for match in _TOKEN.finditer(text):
        kind = match.lastgroup or ""
        if kind == "line":
            first = True
        elif kind != "gap":
            found.append(ForeignToken(kind, match[0], match.start(), match.end(), first))
            first = False
    return found
