"""The names that other parties give to files, as in a `Content-Disposition` header (RFC 6266)."""

import re
from urllib.parse import unquote

_PARAMETER = re.compile(r';\s*([\w*-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^;\s]*))')
_EXTENDED = re.compile(r"(utf-8|iso-8859-1)'[\w-]*'(.+)", re.IGNORECASE | re.ASCII)


def extended_file_name(header: str) -> str | None:
    """Return the decoded `filename*`, or None if there is no valid one."""
    match = _EXTENDED.fullmatch(_parameter(header, "filename*"))
    return unquote(match[2], match[1]) if match else None


def file_name(header: str) -> str:
    """Return the `filename*`, or else the `filename`, or else ""."""
    return extended_file_name(header) or _parameter(header, "filename")


def base_name(path: str) -> str:
    """Return the last part of a path from any system, or "" if that names no file."""
    name = path.replace("\\", "/").rpartition("/")[2]
    return "" if name in (".", "..") else name


def _parameter(header: str, wanted: str) -> str:
    for match in _PARAMETER.finditer(header):
        if match[1].lower() == wanted:
            return match[3] or re.sub(r"\\(.)", r"\1", match[2] or "")
    return ""
