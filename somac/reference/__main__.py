"""`python -m somac.reference` writes docs/reference/builtins.md in the current directory."""

from __future__ import annotations

import sys
from pathlib import Path

from .page import page

PAGE = Path("docs") / "reference" / "builtins.md"

if __name__ == "__main__":
    PAGE.write_text(page(), "utf-8")
    sys.stdout.write(f"wrote {PAGE}\n")
