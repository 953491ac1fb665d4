"""Generator of the diagnostics reference page. Run `python -m somac.check.diagnostics_doc`."""

from __future__ import annotations

import sys
from pathlib import Path

from ..frontend.codes import CODES as FRONTEND_CODES
from ..frontend.codes import CodeInfo
from .codes import CODES as CHECK_CODES

PAGE = Path("docs") / "reference" / "diagnostics.md"
EXAMPLE_CHARACTERS_MAX = 500  # longer examples only demonstrate a size limit

HEAD = """\
# Diagnostics

Every compiler diagnostic has a code. `soma explain CODE` prints its entry from this page, which
`python -m somac.check.diagnostics_doc` generates.

* `E`: an error; `soma check` exits with 1. Syntax and file errors (`E0…`) stop all further checks.
* `W` and `N`: a warning or a note; the exit code is 0.
* `A`: advice. It is printed on stderr and is not counted in the summary of `soma check`.
"""


def page() -> str:
    """Return the contents of docs/reference/diagnostics.md."""
    infos = sorted({**FRONTEND_CODES, **CHECK_CODES}.values(), key=lambda info: info.code[1:])
    return "\n".join([HEAD, *(_entry(info) for info in infos)])


def _entry(info: CodeInfo) -> str:
    parts = [f"## {info.code}: {info.title}\n", f"{info.explanation}\n"]
    for label, example in (("Wrong", info.wrong), ("Right", info.right)):
        if 0 < len(example) <= EXAMPLE_CHARACTERS_MAX:
            parts.append(f"{label}:\n\n```text\n{example.strip()}\n```\n")
    return "\n".join(parts)


def main() -> int:
    """Write the page, relative to the current directory."""
    PAGE.write_text(page(), "utf-8")
    sys.stdout.write(f"wrote {PAGE}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
