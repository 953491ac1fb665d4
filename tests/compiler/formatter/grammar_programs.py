"""Random programs derived from the grammar, so that even rare productions occur.

The grammar uses lookahead, so not every derivation parses; callers discard those that do not.
Comments and newlines may appear between any two tokens.
"""

import random
import re
from functools import cache
from typing import Any

from somac.frontend.parser.grammar import grammar_text
from somac.frontend.parser.peg_notation import (
    Literal,
    Lookahead,
    OneOf,
    Quantifier,
    Regex,
    Sequence,
    read_grammar,
)

LOWERS = ["a", "b", "xs", "state", "type", "check", "map", "with", "long_name_of_a_thing", "later"]
UPPERS = ["T", "Dot", "Circle", "Map"]
STRINGS = ['"a"', '"{a} and {b.c}"', '""', '"""\n  two\n    lines\n"""', '"say \\"{a}\\""']
SAMPLES = {
    "name": LOWERS + UPPERS,
    "variable": LOWERS,
    "field_name": [*LOWERS, *UPPERS, "in", "on"],
    "lower": LOWERS,
    "plain_lower": ["a", "b", "other"],
    "lambda_param": ["x", "row"],
    "upper": UPPERS,
    "any_name": ["open", "closed", "Paid"],
    "string": STRINGS,
    "number": ["0", "12", "2.5", "1e3"],
    "integer": ["0", "7", "100"],
    "duration": ["5s", "1.5h", "200ms"],
    "amount": ["50%", "3d"],
    "boolean": ["true", "false"],
    "option_value": ['"a b"', "small", "[a  b]", "gpt-4.1"],
    "clock_time": ["02:00", "23:59"],
    "bare_size": ["8Gi", "1.5Ti"],
    "wildcard": ["_"],
    "option_word": ["in", "tries", "pause", "rate", "at", "key"],
    "optional": ["?"],
    "propagate": ["?"],
    "any_state": ["*"],
    "rest_mark": [".."],
    "logic_op": ["|>", "||", "&&", "??"],
    "compare_op": ["==", "!=", "<=", ">=", "<", ">"],
    "arithmetic_op": ["+", "-", "*", "/", "%"],
    "prefix_op": ["!", "-"],
    "assign_op": ["=", "+=", "-=", "*=", "/="],
    "use_separator": ["::", ".", "/"],
    "DOT": ["."],
    "ASSIGN": ["="],
    "PLUS": ["+"],
    "MINUS": ["-"],
    "BANG": ["!"],
    "LESS": ["<"],
    "GREATER": [">"],
    "OPTIONS_HERE": ["["],
    "BRACE_HERE": ["\b{"],
    "TOUCHING_BRACKET": ["\b["],  # see `derive`
    "inner_assertion": ["break"],  # `assert` is valid only in a test
    "qualified_slot": ["Shop.items"],
    "former_name": ["old", "Old", "Old.Inner"],
    "WAS_AHEAD": [""],
    "FIELD_AHEAD": [""],
    "RECORD_HERE": [""],
    "PYTHON_AHEAD": [""],
    "TEST_AHEAD": [""],
    "STMT_WORD": [""],
    "MINUS_ON_NEW_LINE": [""],
    "END": [""],
}
SAME_LINE = {"WAS": "was ", "MIGRATE": "migrate ", "RULE": "rule "}
"""Words that are keywords only before something on the same line."""
GAPS = [" ", " ", " ", " ", "\n", "\n    ", "\n\n\n"]
COMMENTS = [" // one\n", "\n// two\n", "\n\n/* three */\n", " /* four */ ", "\n  /* five\n */ "]
_WORDS = re.compile(r"(?:\(\?:)?([a-z_|]+)\)?")


@cache
def rules() -> dict[str, Any]:
    return read_grammar(grammar_text())


@cache
def least(rule: str) -> int:
    """Return the approximate depth of a rule's shortest derivation."""
    return _depths()[rule]


@cache
def _depths() -> dict[str, int]:
    depths = dict.fromkeys(rules(), 99)
    for _ in range(40):
        for name, rule in rules().items():
            depths[name] = min(depths[name], 1 + _depth(rule, depths, top=True))
    return depths


def _depth(expression: Any, depths: dict[str, int], *, top: bool = False) -> int:
    if expression.name and not top:
        return depths[expression.name]
    if isinstance(expression, OneOf):
        return min(_depth(member, depths) for member in expression.members)
    if isinstance(expression, Sequence):
        return max(_depth(member, depths) for member in expression.members)
    if isinstance(expression, Quantifier) and expression.min:
        return _depth(expression.members[0], depths)
    return 0


class Deriver:
    """Derives source text. After expanding `budget` rules it prefers short derivations."""

    def __init__(self, rng: random.Random, budget: int, comments: float) -> None:
        self.rng, self.budget, self.comments = rng, budget, comments

    def derive(self, rule: str) -> str:
        return re.sub(r"\s*\x08", "", self._text(rules()[rule]))

    def _text(self, expression: Any) -> str:
        rng = self.rng
        if expression.name == "_":
            return rng.choice(COMMENTS if rng.random() < self.comments else GAPS)
        self.budget -= 1
        if expression.name in SAME_LINE:
            return SAME_LINE[expression.name]
        if expression.name in SAMPLES:
            gap = self._text(rules()["_"])
            return rng.choice(SAMPLES[expression.name]) + gap
        if expression.name == "type_value":  # valid only as an argument
            return f"from_json(a, List{self._text(rules()['type_args'])})"
        if isinstance(expression, Lookahead):
            return ""
        if isinstance(expression, Literal):
            return str(expression.literal)
        if isinstance(expression, Regex):
            return self._token(expression)
        if isinstance(expression, OneOf):
            return self._text(self._choice(expression.members))
        if isinstance(expression, Quantifier):
            return self._repeated(expression)
        return "".join(map(self._text, expression.members))

    def _choice(self, members: tuple[Any, ...]) -> Any:
        if self.budget > 0:
            return self.rng.choice(members)
        return min(members, key=lambda member: _depth(member, _depths()))

    def _repeated(self, expression: Quantifier) -> str:
        most = 3 if expression.max > 1 else 1
        count = self.rng.randint(expression.min, most) if self.budget > 0 else expression.min
        return "".join(self._text(expression.members[0]) for _ in range(count))

    def _token(self, expression: Regex) -> str:
        """Pick a token whose regular expression is a choice of a few words."""
        found = _WORDS.match(expression.pattern)
        assert found is not None, expression.pattern
        return self.rng.choice(found[1].split("|"))


def program(rng: random.Random, comments: float = 0.03) -> str:
    """Return random source text that is often a valid program."""
    deriver = Deriver(rng, rng.choice((20, 60, 150)), comments)
    wrap = rng.random()
    if wrap < 0.4:
        return f"cell A {{ on f(a: Int) {deriver.derive('block')} }}"
    if wrap < 0.6:
        return f"cell A {{ on f(a: Int) {{ let a = {deriver.derive('expr')} }} }}"
    if wrap < 0.65:
        return deriver.derive("record_type")
    if wrap < 0.7:
        return f"cell type T {{ {deriver.derive('variants')} }}"
    if wrap < 0.9:
        return f"cell A {{ {deriver.derive('section')} {deriver.derive('section')} }}"
    return deriver.derive("program")
