"""The binary operators of the language: their classes and their precedence."""

COMPARISONS = frozenset({"==", "!=", "<", ">", "<=", ">="})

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

# The names of the operations that a record literal consists of. No program can write them.
MAP_LITERAL = "map literal"  # `{ a: 1 }`
MAP_UPDATE = "map update"  # `{ ...row, a: 1 }`
MAP_MERGE = "map merge"  # `{ a: 1, ...row }`
