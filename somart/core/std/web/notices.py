"""The builtins that carry a notice from a post to the next page (design/web-pages.md).

It travels in a cookie, since a link can choose an address, but not a cookie.
"""

from urllib.parse import quote, unquote

from ...ops import text
from ...values import Value
from ...values.markup import is_markup
from ...values.response_marker import NOTICE_COOKIE, SET_COOKIE
from .responses import LOCAL_PATH, html

_ATTRIBUTES = "Path=/; HttpOnly; SameSite=Lax"
_SECONDS = 30
"""How long a notice waits for a page. One that is written by hand may never show it."""
_LONGEST = 300
"""A character takes up to 12 bytes when it is encoded, and browsers store 4,096."""


def with_notice(response: Value, notice: Value, *_: Value) -> Value:
    """Return a local redirect that carries a notice, and any other response as it is."""
    if type(response) is not dict or not LOCAL_PATH.fullmatch(text(response.get("Location", ""))):
        return response
    whole = text(notice)
    shown = whole if len(whole) <= _LONGEST else whole[:_LONGEST] + "…"
    return _with_cookie(response, quote(shown, safe="", errors="replace"), _SECONDS)


def _with_cookie(response: dict[str, Value], content: str, seconds: int) -> dict[str, Value]:
    cookie = f"{NOTICE_COOKIE}={content}; Max-Age={seconds}; {_ATTRIBUTES}"
    name = next((name for name in response if name.lower() == SET_COOKIE), "Set-Cookie")
    if (others := response.get(name)) is None:
        return response | {name: cookie}
    return response | {name: [*others, cookie] if type(others) is list else [others, cookie]}


def notices_in(cookies: Value, *_: Value) -> list[Value]:
    """Return a List with the notice in the cookies of a request, if there is one."""
    content = cookies.get(NOTICE_COOKIE) if type(cookies) is dict else None
    return [unquote(text(content))] if content else []


def without_notice(page: Value, cookies: Value, *_: Value) -> Value:
    """Return a page, as a response that deletes the notice if the cookies have one."""
    if not notices_in(cookies):
        return page
    response = html(page) if is_markup(page) else page
    return _with_cookie(response, "", 0) if type(response) is dict else response
