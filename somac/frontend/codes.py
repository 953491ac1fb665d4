"""The frontend's diagnostic codes, each with an explanation and examples.

`soma explain E012` and docs/reference/diagnostics.md are rendered from this data. The checker has
its own catalogue of `CodeInfo` records.
"""

from __future__ import annotations

from . import limits
from .lazy_dataclass import Frozen


class CodeInfo(Frozen):
    """A diagnostic code with its title, explanation, an erroneous example and the corrected one."""

    code: str
    title: str
    explanation: str
    wrong: str
    right: str


def _handler(body: str) -> str:
    """Wrap the body of a handler in a complete program."""
    return f"cell Main {{\n    on run() {{\n        {body}\n    }}\n}}"


_ALL = (
    CodeInfo(
        "E001",
        "unexpected character",
        "The character is not part of any token. Statements do not end with `;`, strings use"
        " double quotes, and identifiers consist of ASCII letters, digits and `_`. Any character"
        " is allowed in strings and comments.",
        _handler("let a = 1;"),
        _handler("let a = 1"),
    ),
    CodeInfo(
        "E002",
        "unterminated string",
        'A string has no closing quote. To include a quote in a string, write `\\"`.',
        _handler('print("hello)'),
        _handler('print("hello")'),
    ),
    CodeInfo(
        "E003",
        "unterminated block comment",
        "A comment that starts with `/*` has no closing `*/`. Block comments nest, so each `/*`"
        " inside one needs its own `*/`.",
        "/* a /* b */\ncell Main { }",
        "/* a /* b */ */\ncell Main { }",
    ),
    CodeInfo(
        "E004",
        "invalid number",
        "The exponent of a number has a sign but no digits. Add the digits.",
        _handler("let a = 1e+"),
        _handler("let a = 1e+3"),
    ),
    CodeInfo(
        "E010",
        "unexpected token",
        "The grammar does not allow this token here. The message shows what was expected and what"
        " was found. Keywords cannot be used as identifiers.",
        _handler("let match = 1"),
        _handler("let after = 1"),
    ),
    CodeInfo(
        "E011",
        "expected a statement",
        "A statement must start with a keyword, an identifier, a literal, `(`, `[`, `!` or `-`. It"
        " cannot start with a duration or a percentage. Comparisons cannot be chained; combine"
        " them with `&&`.",
        _handler("let a = 1 < 2 < 3"),
        _handler("let a = 1 < 2 && 2 < 3"),
    ),
    CodeInfo(
        "E012",
        "expected an expression",
        "A value is missing, or a statement such as `return` or `let` is used as a value."
        " `return` always takes a value; use `return ()` to"
        " return nothing.",
        _handler("return"),
        _handler("return ()"),
    ),
    CodeInfo(
        "E013",
        "expected a section",
        "A cell can contain only the sections `face`, `memory`, `interior`, `on`, `rules`,"
        " `runtime`, `state`, `every`, `after`, `scale`, `cost` and `variants`. Likewise, `face`"
        " and `rules` accept only their own kinds of entry.",
        "cell Main {\n    memroy { a: Int }\n}",
        "cell Main {\n    memory { a: Int }\n}",
    ),
    CodeInfo(
        "E014",
        "state machine has no initial state",
        "Without `initial:`, a state machine starts in the source state of its first transition,"
        " which therefore cannot be `*`. Add `initial:`.",
        "cell Main {\n    state order { * -> cancelled }\n}",
        "cell Main {\n    state order { initial: open * -> cancelled }\n}",
    ),
    CodeInfo(
        "E015",
        "missing closing brace",
        "The file ends before a `{` is closed. The unclosed brace may be much earlier in the file.",
        "cell Main {\n    on run() { 1 }",
        "cell Main {\n    on run() { 1 }\n}",
    ),
    CodeInfo(
        "E020",
        "nested too deeply",
        f"The maximum nesting depth is {limits.BRACKET_DEPTH} for brackets, {limits.BLOCK_DEPTH}"
        f" for braces, {limits.COMMENT_DEPTH} for comments, and {limits.NESTING} for expressions"
        f" and types. At most {limits.PREFIX_OPERATORS} prefix operators can appear in a row."
        f" Generated code can nest {limits.LOOP_DEPTH} loops, about {limits.CHAINED_OPERATIONS}"
        f" operations and about {limits.NESTED_BRANCHES} dependent branches. Move"
        " inner values into variables.",
        _handler(f"let a = {'(' * 121}1{')' * 121}"),
        _handler("let a = 1"),
    ),
    CodeInfo(
        "E021",
        "file too large",
        f"A source file can have at most {limits.FILE_CHARACTERS} characters. Split the program"
        " into several files and import them with `use`.",
        "",
        "cell Main { }",
    ),
    CodeInfo(
        "E022",
        "expression too long",
        f"An expression can have at most {limits.OPERATORS} operators and {limits.POSTFIXES}"
        f" chained field accesses or method calls, and an `if` at most {limits.ELSE_IFS} branches."
        f" A record literal can have at most {limits.SPREADS} spreads."
        " Split it into several statements.",
        _handler("let a = b" + ".c" * (limits.POSTFIXES + 1)),
        _handler("let a = b.c"),
    ),
    CodeInfo(
        "E023",
        "integer literal too long",
        f"An integer literal can have at most {limits.INTEGER_DIGITS} digits. Compute larger"
        " integers at run time.",
        _handler("let a = " + "9" * (limits.INTEGER_DIGITS + 1)),
        _handler("let a = 99999999999999999999"),
    ),
    CodeInfo(
        "E024",
        "duplicate field or parameter",
        "A record literal has two fields of the same name, or a lambda two such parameters.",
        _handler("{ a: 1, a: 2 }"),
        _handler("{ a: 1, b: 2 }"),
    ),
    CodeInfo(
        "E025",
        "invalid use of a constant",
        "A constant cannot be assigned, and cannot share its name with a variable, slot, variant,"
        " cell or other constant. In a pattern or a slot property, its value must be a literal.",
        "const MAX = 3\n" + _handler("let MAX = 4"),
        "const MAX = 3\n" + _handler("let more = MAX + 1"),
    ),
    CodeInfo(
        "E026",
        "value is not constant",
        "A constant consists of literals, operators, other constants and calls of pure builtins."
        " Use a handler for a value that depends on memory, the clock or the environment.",
        "const START = now()\ncell Main { }",
        "const DAY = 24 * 1h\ncell Main { }",
    ),
    CodeInfo(
        "E027",
        "invalid test block",
        "A `test` block belongs at the top level of a file or in a `cell test`. It runs outside"
        " any transaction, so `each`, `later`, `cancel` and `emit` must be in a handler.",
        'cell Main {\n    test "adds" { assert 1 + 1 == 2 }\n}',
        'cell Main { }\ntest "adds" { assert 1 + 1 == 2 }',
    ),
    CodeInfo(
        "E028",
        "invalid `was`",
        "`[was old]` gives the name under which a declaration is stored. That stays the same"
        " through further renames, so there is only one. A loop has none.",
        "cell Main { memory { stars: Map<String, Int> [was likes, was favorites] } }",
        "cell Main { memory { stars: Map<String, Int> [was favorites] } }",
    ),
    CodeInfo(
        "E040",
        "syntax from another language",
        "The code uses Python, JavaScript or SQL syntax. The message explains Soma's rule and"
        " shows how to write the line. `soma fix` rewrites all such places, provided that the"
        " result is a valid program.",
        _handler("if a == 1 and b == None { print(a) }"),
        _handler("if a == 1 && b == () { print(a) }"),
    ),
    CodeInfo(
        "E030",
        "cannot read the file",
        "The source file does not exist, is a directory, is not readable, or is not UTF-8.",
        "",
        "",
    ),
    CodeInfo(
        "E032",
        "cannot import the file",
        "A `use` names a file that cannot be read. `use lib::a` imports lib/a.cell, relative to"
        " the importing file, or every file in the directory lib/a.",
        "use lib::missing\ncell Main { }",
        "cell Main { }",
    ),
    CodeInfo(
        "E033",
        "unknown standard library module",
        "The module was not found. `use std::a` looks for a.cell in .soma_env/stdlib and stdlib"
        " next to the importing file, then in stdlib in the current directory.",
        "use std::missing\ncell Main { }",
        "cell Main { }",
    ),
    CodeInfo(
        "E034",
        "package not installed",
        "The package was not found. `use a` and `use pkg::a` look for the directory `a` in"
        " .soma_env/packages and packages.",
        "use pkg::missing\ncell Main { }",
        "cell Main { }",
    ),
)

CODES: dict[str, CodeInfo] = {info.code: info for info in _ALL}
