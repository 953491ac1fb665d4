"""Static site generator: `python -m somac.docgen README.md docs --out site`."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from .static_site import read_pages, write_site

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Make a site of Markdown files.")
    parser.add_argument("paths", nargs="+", type=Path, metavar="PATH")
    parser.add_argument("--out", type=Path, default=Path("site"))
    found = parser.parse_args()
    pages = read_pages(found.paths)
    write_site(pages, found.out)
    sys.stdout.write(f"{found.out / 'index.html'}: {len(pages)} pages\n")
