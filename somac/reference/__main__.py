"""`python -m somac.reference` writes the generated pages in ./docs/reference."""

import sys
from pathlib import Path

from .annotations_page import annotations_page
from .diagnostics_page import diagnostics_page
from .page import page

FOLDER = Path("docs") / "reference"
GENERATORS = {
    "builtins.md": page,
    "annotations.md": annotations_page,
    "diagnostics.md": diagnostics_page,
}

if __name__ == "__main__":
    for name, generate in GENERATORS.items():
        (FOLDER / name).write_text(generate(), "utf-8")
        sys.stdout.write(f"wrote {FOLDER / name}\n")
