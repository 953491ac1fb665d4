"""Shell tab completion."""

import re
from pathlib import Path
from typing import Any, NamedTuple

from typer.core import TyperCommand

from .base.source_discovery import MANIFEST, SUFFIX
lazy from ..check.codes import CODES
lazy from ..frontend.catalogue.annotations import HIDDEN_ANNOTATIONS
lazy from ..frontend.program import bare_name, handlers_of
lazy from ..load import load
lazy from ..manifest import load_manifest
lazy from ..reference.entries import entries
lazy from ..reference.lookup import known_words
lazy from .run_commands.serve import serve_parser
lazy from .source_commands.new import starters


def cell_files(incomplete: str) -> list[str]:
    """Return the `.cell` files and folders whose paths start with `incomplete`."""
    folder = Path(incomplete).parent if not incomplete.endswith("/") else Path(incomplete)
    found = []
    for path in _entries(folder):
        name = f"{path}/" if path.is_dir() else str(path)
        if name.startswith(incomplete) and (path.suffix == SUFFIX or path.is_dir()):
            found.append(name)
    return found


class _CompletionItem(NamedTuple):
    """A completion item with the attributes that Typer reads. Typer's own class is private."""

    value: str
    type: str = "plain"
    help: str | None = None


class ServeCommand(TyperCommand):
    """Completion for `soma serve`, whose options come from the node's parser, not from Typer."""

    def shell_complete(self, ctx: Any, incomplete: str) -> list[Any]:
        options = re.findall(r"(?<=[ ,] )--[a-z][\w-]*", serve_parser().format_help())
        named = sorted({option for option in options if option.startswith(incomplete)})
        return [
            *map(_CompletionItem, named if incomplete.startswith("-") else cell_files(incomplete))
        ]


def handlers(ctx: Any, incomplete: str) -> list[str]:
    """Complete handler names of the program on the command line, if it can be loaded."""
    return _handlers(ctx.params.get("file") or "", incomplete)


def programs_or_handlers(incomplete: str) -> list[str]:
    """Complete the first argument of `run`: a program or, inside a project, a handler."""
    entry = load_manifest(MANIFEST)[0].package.entry if Path(MANIFEST).is_file() else ""
    return [*_handlers(entry, incomplete), *cell_files(incomplete)]


def explain_topics(incomplete: str) -> list[str]:
    """Complete the diagnostic codes, names and pages that `soma explain` accepts."""
    hidden = {*HIDDEN_ANNOTATIONS, *(name for name, entry in entries().items() if entry.is_hidden)}
    words = (*CODES, *known_words())
    return [word for word in words if word.startswith(incomplete) and word not in hidden]


def _handlers(path: str, incomplete: str) -> list[str]:
    program = load(path).program
    if program is None:
        return []
    names = {name: None for cell in program.live for name in handlers_of(cell)}
    if incomplete:  # the whole list would have each handler twice
        names |= {f"{c.name}.{name}": None for c in program.live for name in handlers_of(c)}
    return [name for name in names if name.startswith(incomplete) and bare_name(name)[0] != "_"]


def starter_names(incomplete: str) -> list[str]:
    """Complete the value of `soma new --template`."""
    return [name for name in starters() if name.startswith(incomplete)]


def _entries(folder: Path) -> list[Path]:
    try:
        return sorted(path for path in folder.iterdir() if not path.name.startswith("."))
    except OSError:
        return []
