"""The read-only commands `ast`, `tokens`, `describe`, `props` and `explain`."""

from __future__ import annotations

import json
import re
from pathlib import Path

from ..base.terminal import print_error, print_stdout, report_diagnostics
from ..pipeline.compile_pipeline import read

_LOCATION = re.compile(r"(?P<path>.+\.cell)(?::(?P<line>[0-9]+))?", re.IGNORECASE)


def show_tree(path: str) -> int:
    """Run `soma ast FILE`: print the syntax tree as indented text."""
    from ...frontend.syntax.ast_dump import dump
    from ...load import load

    loaded = load(path)
    if report_diagnostics(loaded.diagnostics) or loaded.program is None:
        return 1
    for cell in loaded.program.cells:
        print_stdout(dump(cell))
    return 0


def show_description(path: str) -> int:
    """Run `soma describe FILE`: print cells, handlers, slots and state machines as JSON."""
    from ...reports.describe import describe

    unit = read(path)
    if unit is None:
        return 1
    print_stdout(json.dumps(describe(unit.program), indent=2, ensure_ascii=False))
    return 0


def show_properties() -> int:
    """Run `soma props`: print the slot properties and their rules."""
    from ...reports.describe import props_text

    print_stdout(props_text())
    return 0


def explain_code(code: str, as_json: bool = False) -> int:
    """Run `soma explain` on a diagnostic (`E012`), a line (`app.cell:41`), a name or a topic."""
    if (location := _LOCATION.fullmatch(code)) is not None:
        return _explain_reads(location["path"], location["line"], as_json)
    if as_json:
        print_error("--json applies to a file or a line, such as app.cell:41")
        return 1
    from .explain import explain_word

    return explain_word(code)


def _explain_reads(path: str, line: str | None, as_json: bool) -> int:
    """Print the query plans and shards of one line, or of the whole program if `line` is None."""
    from somart.core.model.step_labels import labelled, with_labels

    from ...reports.query_plans import plans_json, plans_text

    unit = read(path)
    if unit is None:
        return 1
    number = None if line is None else int(line)
    if as_json:
        print_stdout(
            json.dumps(with_labels(plans_json(unit.program, number)), indent=2, ensure_ascii=False)
        )
    else:
        print_stdout(
            labelled(plans_text(unit.program, number)) or "no queries; slots are read only by key"
        )
    return 0


def show_tokens(path: str) -> int:
    """Run `soma tokens FILE`: print each token with its position and kind, for debugging."""
    from ...frontend.source import Source
    from ...frontend.syntax.lexer import scan
    from ...load import os_message, read_source

    try:
        source = Source(path, read_source(Path(path)))
    except OSError as error:
        print_error(f"cannot read '{path}': {os_message(error)}")
        return 1
    for token in scan(source.text).tokens:
        line, column = source.position(token.start)
        print_stdout(f"{line}:{column} {token.kind} {source.text[token.start : token.end]}")
    return 0
