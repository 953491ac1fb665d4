"""The plain synonyms among the spellings of the paper's authors, each with its preferred name.

    rows |> top(3)  →  rows |> take(3)          trades.put(id, row)  →  trades.set(id, row)

Loading replaces them, so later passes know only the preferred names. A node keeps what was written
as its `spelling`, for messages and for the digests that are stored with the data.
"""

BUILTIN_SYNONYMS = {
    "top": "take",
    "ln": "log",
    "load": "load_template",
    "include": "load_template",
    "par_read_files": "read_files",
    "par_word_count": "word_count",
    "is_a": "is_type",
}
RARE_SYNONYMS = frozenset({"load", "include"})
"""The synonyms that leave their name to a handler, as a rarely used builtin does."""
SLOT_SYNONYMS = {
    "size": "len",
    "count": "len",
    "all": "list",
    "entries": "list",
    "put": "set",
    "push": "append",
    "remove": "delete",
    "contains": "has",
}
WITHOUT_WARNING = frozenset({"is_a", "entries", "push"})
"""The synonyms that are not reported as deprecated."""
