"""Parsing of human-readable sizes such as `256MiB`, `1.5 GB` and `4096`."""

import re

_UNITS = {
    "": 1,
    "b": 1,
    "kib": 1 << 10,
    "mib": 1 << 20,
    "gib": 1 << 30,
    "tib": 1 << 40,
    "kb": 10**3,
    "mb": 10**6,
    "gb": 10**9,
    "tb": 10**12,
}
_SIZE = re.compile(r"(\d{1,15}(?:\.\d{1,6})?)\s*([A-Za-z]*)", re.ASCII)

EXAMPLE = '"256MiB"'
"""A sample size for error messages."""


def bytes_of(text: str) -> int | None:
    """Return the number of bytes that `text` denotes, or None if it is not a valid size."""
    found = _SIZE.fullmatch(text.strip())
    unit = None if found is None else _UNITS.get(found[2].lower())
    return None if found is None or unit is None else int(float(found[1]) * unit)
