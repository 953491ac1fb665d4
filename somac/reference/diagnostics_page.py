"""Generator of docs/reference/diagnostics.md, the index of the compiler's diagnostics."""

from ..check.codes import CODES, INTRODUCTION


def diagnostics_page() -> str:
    """Return the page, which has the code and the title of each diagnostic."""
    entries = "".join(f"* {info.code}: {info.title}\n" for info in CODES.values())
    return f"{INTRODUCTION}\n## Codes\n\n{entries}"
