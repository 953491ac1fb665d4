"""`python -m somac.reference` writes the generated pages in ./docs/reference."""

from __future__ import annotations

import sys
from pathlib import Path

from .annotations_page import annotations_page
from .page import page

PAGE = Path("docs") / "reference" / "builtins.md"

if __name__ == "__main__":
    for path, text in ((PAGE, page()), (PAGE.with_name("annotations.md"), annotations_page())):
        path.write_text(text, "utf-8")
        sys.stdout.write(f"wrote {path}\n")
