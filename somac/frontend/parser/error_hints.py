"""Hints for common mistakes, shown under the caret of a syntax error."""

from difflib import get_close_matches

from ..catalogue.operators import COMPARISONS
from ..syntax.lexer import OPENERS, RESERVED, ScanResult
from .error_recovery import Brackets

_SECTIONS = [
    "face",
    "memory",
    "interior",
    "on",
    "rule",
    "state",
    "every",
    "after",
    "scale",
    "variants",
    "property",
]
_STATEMENTS = [
    "let",
    "return",
    "if",
    "for",
    "while",
    "break",
    "continue",
    "require",
    "emit",
    "match",
]
_NAME_RULES = frozenset(
    ("name", "binder", "lower", "plain_lower", "param", "params", "any_name", "cell_name")
)
_WORDS = {
    "else": "`else` must directly follow the `}` of an `if`",
    "catch": "errors are caught by `try { … }`, which yields a map with `value` and `error`",
    "return": "`return` is a statement: write it on its own, in `{ }`",
    "if": "an `if` inside an expression needs an `else`",
    "let": "`let` is a statement: write it on its own, in `{ }`",
    "on": "is a `}` missing before this handler?",
    "extends": "a type includes another's fields: `cell type Admin { ...User, level: Int }`",
    "cell": "is a `}` missing before this cell?",
}
_MISPLACED = {
    "let": "there are no global variables: declare a `const`, or a slot in a cell's `memory`",
    "use": "`use` declarations must come first in the file",
    "on": "a handler must be inside a cell: `cell Main { on run() { … } }`",
}
_SIGNS = {
    "=": "only a plain variable can be assigned; a comparison is `==`",
    "=>": "a lambda is written `x => …` or `(a, b) => …`",
}


def hint_for(rule: str, scan: ScanResult, index: int) -> str | None:
    """Return a hint for `rule` failing at the token at `index`, or None."""
    word = scan.word(index)
    if index >= len(scan.tokens):
        return _unclosed(scan)
    if _is_in_braces_of_rule(scan, index):
        return 'a rule without `for` takes no braces: write `rule "…" condition`'
    declared = scan.word(index + 1) == ":" and scan.word(index - 1) in ("(", ",", "{")
    if (rule in _NAME_RULES or declared) and word in RESERVED:
        return f"`{word}` is a keyword and cannot be a name"
    if near := meant_keyword(rule, scan, index):
        return f"did you mean '{near}'?"
    if rule in ("CELL_END", "section"):
        return None
    if rule == "item":
        return _MISPLACED.get(word)
    if rule.startswith("type") and word == "(":
        return "only the key of a Map slot can have a tuple type: declare a record, or write `List`"
    if rule == "DOT" and scan.word(index - 2) == "=":
        return 'a default is a literal or a capitalized constant: `since: Date = "2028-01-31"`'
    if word == "(" and scan.word(index - 2) == "references":
        return "a foreign key has one field: for several, write an `[enforced]` rule with `has`"
    if rule == "ARROW" and word == "=>":
        return "transitions and match arms use `->`"
    if word == "{" and index and scan.word(index - 1)[:1].isupper():
        return "a `{` after a capitalized name starts a record: put the name in parentheses"
    if word in COMPARISONS:
        return "comparisons cannot be chained: use `&&`"
    if rule == "BLOCK_END" and index and (near := _closest(scan.word(index - 1), _STATEMENTS)):
        return f"did you mean '{near}'?"
    if scan.tokens[index].kind == "percent":
        return "a `%` directly after a number is a percentage: write `7 % 3`"
    if word == "in" and "each" in (scan.word(index - 2), scan.word(index - 3)):
        return "`each` needs a batch size (items per transaction): `each 1000 row in rows`"
    if word == "," and "=>" in (scan.word(i) for i in range(index, index + 6)):
        return _SIGNS["=>"]
    if word == "=" and rule != "BLOCK_END":
        return None
    return _WORDS.get(word) or _SIGNS.get(word)


def meant_keyword(rule: str, scan: ScanResult, index: int) -> str | None:
    """Return the keyword of a section or an item that the token at `index` resembles."""
    if rule in ("CELL_END", "section"):
        return _closest(scan.word(index), _SECTIONS)
    return _closest(scan.word(index), ["cell"]) if rule == "item" else None


def _is_in_braces_of_rule(scan: ScanResult, index: int) -> bool:
    """Return whether a token is inside `rule "…" { … }`, which is parsed as a record."""
    at = index - 1
    while at > 0 and scan.word(at) not in ("{", "}"):
        at -= 1
    if at < 2 or scan.word(at) != "{":
        return False
    if scan.word(at - 1) == "]":  # marks, such as `[enforced]`
        while at > 0 and scan.word(at) != "[":
            at -= 1
    return at >= 2 and scan.word(at - 2) == "rule" and scan.word(at - 1).startswith('"')


def _unclosed(scan: ScanResult) -> str | None:
    """Return a hint that names the unclosed bracket at the end of the file."""
    brackets = Brackets(scan)
    for i in range(len(brackets.words) - 1, -1, -1):
        if brackets.words[i] in OPENERS and i not in brackets.partner:
            line = brackets.lines[i] + 1
            return f"the `{brackets.words[i]}` in line {line} is not closed"
    return None


def _closest(word: str, candidates: list[str]) -> str | None:
    if word in candidates:
        return None
    near = get_close_matches(word, candidates, 1, 0.7)
    return near[0] if near else None
