"""Generator of docs/reference/builtins.md, in catalog order."""

from __future__ import annotations

from ..frontend.catalogue.builtins import BUILTINS, Builtin
from .entries import BuiltinDoc, documented, entries

SETTING = """\
cell type Note { title: String }
cell Desk {
    memory { notes: Map<String, String> }
    state order { initial: open  open -> paid -> sent  * -> dropped }
    on double(n: Int) { n * 2 }
    on login(email: String) [rate_limit(5, "15min", email)] { email }
"""
ROWS = """\
let rows = [
    { item: "pen", kind: "desk", price: 3 },
    { item: "cup", kind: "tea", price: 5 },
    { item: "pot", kind: "tea", price: 9 },
]"""
"""The cell and the variable that the examples can use."""

_HEAD = """\
# Builtins

This page lists the builtin functions, each with a tested example and its result as JSON.
`soma explain split` prints one entry, also for a [deprecated one](editions.md).
`python -m somac.reference` generates the page.

A parameter with `?` or a default may be omitted, and `…` repeats what precedes it. `Number` is an
Int, a Float or a Decimal, and a record is also a `Map`.

`xs |> f(a)` is `f(xs, a)`. A builtin takes precedence over a handler of the same name, except
for these, which a handler or variable may shadow: {late}.
A handler may also have one of these names: {rare}.
That builtin keeps its name, with a warning, if it is called in that handler, in another cell
or with a number of arguments that the handler does not take.
The deprecated builtins take precedence too: {deprecated}.

The examples run in a handler of this cell, with the variable `rows`:

```text
{setting}}}

{rows}
```
"""
_TITLES = {
    "core": "Values",
    "native": "In `[native]` handlers only",
}


def page() -> str:
    """Return the contents of docs/reference/builtins.md."""
    families: dict[str, list[Builtin]] = {}
    for builtin in documented():
        if not entries()[builtin.name].is_deprecated:
            families.setdefault(builtin.family, []).append(builtin)
    late = ", ".join(f"`{name}`" for name, one in BUILTINS.items() if one.late)
    rare = ", ".join(f"`{name}`" for name, builtin in BUILTINS.items() if builtin.rare)
    deprecated = ", ".join(
        f"`{name}`"
        for name, entry in entries().items()
        if entry.is_deprecated and not BUILTINS[name].rare
    )
    parts = [_HEAD.format(late=late, rare=rare, deprecated=deprecated, setting=SETTING, rows=ROWS)]
    for family, members in families.items():
        title = _TITLES.get(family, family[0].upper() + family[1:])
        rows = [_row(entries()[builtin.name]) for builtin in members]
        parts.append("\n".join([f"## {title}\n", "| | |", "|---|---|", *rows, ""]))
    return "\n".join(parts)


def _row(entry: BuiltinDoc) -> str:
    """Render a builtin's table row: signature, description and example."""
    result = " ".join(entry.result.split("\n")) or "null"
    shown = f"{entry.text}<br>{_code(entry.example)} → {_code(result)}"
    return f"| {'<br>'.join(map(_code, entry.signatures))} | {shown} |"


def _code(text: str) -> str:
    """Render a code span for a table cell, escaping `|`, which would start a new column."""
    fence = "``" if "`" in text else "`"
    return f"{fence}{text}{fence}".replace("|", "\\|")


def format_entry(entry: BuiltinDoc) -> str:
    """Format an entry for the terminal."""
    result = (entry.result or "null").replace("\n", "\n    ")
    return f"{entry.signature}\n\n{entry.text}\n\nExample:\n\n    {entry.example}\n    {result}"
