"""The read-only commands `ast`, `tokens`, `describe`, `props` and `explain`."""

import json
import re
from pathlib import Path

lazy from somart.core.model.step_labels import labelled, with_labels

from ..base.source_discovery import importing_entry
from ..base.terminal import print_error, print_stdout
from ..pipeline.compile_pipeline import read
lazy from ...reports.page_code import page_code
lazy from ...reports.query_plans import plans_json, plans_text
lazy from .explain import explain_word

_LOCATION = re.compile(r"(?P<path>.+\.cell)(?::(?P<line>[0-9]+))?", re.IGNORECASE)


def explain_code(code: str, as_json: bool = False) -> int:
    """Run `soma explain` on a diagnostic (`E012`), a line (`app.cell:41`), a name or a topic."""
    if (location := _LOCATION.fullmatch(code)) is not None:
        return _explain_reads(location["path"], location["line"], as_json)
    if as_json:
        print_error("--json applies to a file or a line, such as app.cell:41")
        return 1
    return explain_word(code)


def _explain_reads(path: str, line: str | None, as_json: bool) -> int:
    """Print the query plans and shards of one line, or of the whole program if `line` is None."""
    unit = read(importing_entry([path]) or path)
    if unit is None:
        return 1
    loaded = (
        x.path for x in unit.program.sources if Path(x.path).resolve() == Path(path).resolve()
    )
    place = None if line is None else (next(loaded, path), int(line))
    if as_json:
        print_stdout(
            json.dumps(with_labels(plans_json(unit.program, place)), indent=2, ensure_ascii=False)
        )
    else:
        if place and (code := page_code(unit.program, *place)):
            print_stdout(code)
        print_stdout(
            labelled(plans_text(unit.program, place)) or "no queries; slots are read only by key"
        )
    return 0
