"""Generator of docs/reference/builtins.md, with the common builtins first."""

from ..frontend.catalogue.builtins import BUILTINS
from .entries import BuiltinDoc, entries

SETTING = """\
cell type Note { title: String }
cell Desk {
    memory { notes: Map<String, String> }
    state order { initial: open  open -> paid -> sent  * -> dropped }
    on double(n: Int) { n * 2 }
    on login(email: String) [POST "/login", public, rate_limit(5, "15min", email)] { email }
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
`soma explain split` prints one entry.
`python -m somac.reference` generates the page.

A parameter with `?` or a default may be omitted, and `…` repeats what precedes it. `Number` is an
Int, a Float or a Decimal, and a record is also a `Map`.

`xs |> f(a)` is `f(xs, a)`.

The examples run in a handler of this cell, with the variable `rows`:

```text
{setting}}}

{rows}
```
"""
_PRECEDENCE = """\
## Handlers with the name of a builtin

A builtin takes precedence over a handler of the same name, except
for these, which a handler or variable may shadow: {late}.
A handler may also have one of these names: {rare}.
That builtin keeps its name, with a warning, if it is called in that handler, in another cell
or with a number of arguments that the handler does not take.
"""
_RARELY_NEEDED = """\
## Rarely needed

These are [left out of completion](command-line.md#hidden-builtins-and-annotations).
"""
_COMMON_FAMILIES = ("higher order", "queries", "core", "strings", "lists", "maps", "numbers")
"""The families that come first. The others follow in catalog order."""
_TITLES = {"core": "Values", "higher order": "Filtering and reducing"}


def page() -> str:
    """Return the contents of docs/reference/builtins.md."""
    families: dict[str, list[str]] = {family: [] for family in _COMMON_FAMILIES}
    hidden = [_RARELY_NEEDED]
    for builtin in BUILTINS.values():
        entry = entries()[builtin.name]
        if entry.is_hidden:
            hidden.append(_section(entry))
        else:
            families.setdefault(builtin.family, []).append(_section(entry))
    parts = [_HEAD.format(setting=SETTING, rows=ROWS)]
    for family, sections in families.items():
        title = _TITLES.get(family, family[0].upper() + family[1:])
        parts += [f"## {title}\n", *sections]
    return "\n".join([*parts, *hidden, _precedence()])


def _precedence() -> str:
    late = ", ".join(f"`{name}`" for name, builtin in BUILTINS.items() if builtin.late)
    rare = ", ".join(f"`{name}`" for name, builtin in BUILTINS.items() if builtin.rare)
    return _PRECEDENCE.format(late=late, rare=rare)


def _section(entry: BuiltinDoc) -> str:
    """Render a builtin's heading, signatures, description and example."""
    signatures = "\n\n".join(f"`{signature}`" for signature in entry.signatures)
    result = "\n".join(f"// {line}".rstrip() for line in (entry.result or "null").split("\n"))
    example = f"```soma\n{entry.example}\n{result}\n```"
    return f"### `{entry.name}`\n\n{signatures}\n\n{entry.text}\n\n{example}\n"


def format_entry(entry: BuiltinDoc) -> str:
    """Format an entry for the terminal."""
    result = (entry.result or "null").replace("\n", "\n    ")
    return f"{entry.signature}\n\n{entry.text}\n\nExample:\n\n    {entry.example}\n    {result}"
