"""The files that a page draws, which that page then also serves (design/web-pages.md)."""

import hashlib

from ...values import Value
from ...values.file_references import content_of, size_of
from ...values.media_types import essence
from ..transaction import CURRENT

FILE_PARAMETER = "_file"
"""The parameter of a page's address that asks for one of its files, by its digest."""
_LARGEST_SHOWN_FILE = 32 * 2**20
"""A page sends its file from memory. A larger one needs a route with `send_file`."""
_IMAGES = frozenset(f"image/{name}" for name in ("png", "jpeg", "gif", "webp", "avif"))
"""SVG is not among them, since it can contain a script."""


def offer_file(file: Value) -> str | None:
    """Note that a page draws a File. Return its digest, or None if the page cannot send it."""
    content, transaction = content_of(file), CURRENT.get(None)
    if transaction is None or size_of(content) > _LARGEST_SHOWN_FILE:
        return None
    digest = hashlib.sha256(content).hexdigest() if isinstance(content, bytes) else content.digest
    if transaction.shown_files is None:
        transaction.shown_files = {}
    transaction.shown_files[digest] = file
    return digest


def image_type(file: Value) -> str | None:
    """Return the media type of a File that a page may show as an image."""
    declared = essence(file["content_type"])
    return declared if declared in _IMAGES else None
