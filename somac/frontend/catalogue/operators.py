"""The binary operators of the language: their classes and their precedence."""

COMPARISONS = frozenset({"==", "!=", "<", ">", "<=", ">="})

BOOLEAN_OPERATORS = COMPARISONS | {"&&", "||"}
"""The operators whose result is always a Bool."""

PRECEDENCE = {
    "|>": 0,
    "||": 1,
    "&&": 2,
    "??": 3,
    **dict.fromkeys(COMPARISONS, 4),
    **dict.fromkeys("+-", 5),
    **dict.fromkeys("*/%", 6),
}
"""An operator with a higher number binds more tightly."""

MAP_LITERAL = "map literal"
"""The name of the operation of `{ a: 1 }`. No program can write it."""
