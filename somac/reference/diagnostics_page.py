"""Generator of docs/reference/diagnostics.md, the introduction to the compiler's diagnostics."""

from ..check.codes import INTRODUCTION

_CATALOGUE = "The [catalogue of diagnostics](../../somac/check/diagnostics.md) explains all codes."


def diagnostics_page() -> str:
    """Return the page, which has the catalogue's introduction and a link to its entries."""
    return f"{INTRODUCTION}\n{_CATALOGUE}\n"
