"""Serves a file that a page shows, by running that page again (design/web-pages.md)."""

import re
from collections.abc import Callable
from inspect import isawaitable
from typing import Any

from ...txn.outcomes.shown_files import FILE_PARAMETER, image_type
from ...txn.slots.file_store import loaded_async
from ...txn.transaction import CURRENT
from ...values import Value
from ...values.media_types import UNKNOWN_TYPE
from ..messages.message import READING, Request, Response
from .error_pages import successful_body
from .response_builder import plain

_WANTED = re.compile(rf"(?:^|&){FILE_PARAMETER}=([0-9a-f]{{64}})$")
_HEADERS = (("X-Content-Type-Options", "nosniff"), ("Content-Security-Policy", "sandbox"))


def wanted_file(request: Request) -> str | None:
    """Return the digest of the file that a request asks its page for."""
    if FILE_PARAMETER not in request.target or request.method not in READING:
        return None
    match = _WANTED.search(request.query)
    return match[1] if match else None


def sending_file(page: Callable[..., Any], digest: str) -> Callable[..., Any]:
    """Wrap the handler of a page, so that it returns a file that the page has an address for."""

    async def run(*args: Value) -> Value:
        result = page(*args)
        result = await result if isawaitable(result) else result
        if type(html := successful_body(result)) is not str:
            return result
        file = (CURRENT.get().shown_files or {}).get(digest)
        if file is None or f"{FILE_PARAMETER}={digest}'" not in html:
            return plain(404, "This page does not show that file.")
        content, image = await loaded_async(file["content"]), image_type(file)
        headers = _HEADERS if image else (*_HEADERS, ("Content-Disposition", "attachment"))
        media = image or UNKNOWN_TYPE
        return Response(200, content, media, headers, is_binary=True, caching="private, no-cache")

    return run
