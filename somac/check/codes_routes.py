"""Diagnostic codes for routes and tokens."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E400",
        "Malformed route",
        "A route is GET, POST, PUT, PATCH or DELETE, followed by a path that begins with `/`. Each"
        " segment is plain text or one `{parameter}`. A handler of a top-level cell can have one"
        " route, and with it a `status` from 200 to 299.",
        'cell A { on item(id: Int) [GET "items/{id}"] { id } }',
        'cell A { on item(id: Int) [GET "/items/{id}"] { id } }',
    ),
    CodeInfo(
        "E401",
        "Duplicate or ambiguous routes",
        "Two routes match the same request, and neither is more specific. The order of handlers"
        " never decides. `/items/new` and `/items/{id}` can coexist, because the first matches only"
        " a part of what the second does.",
        'cell A { on a(x: Int) [GET "/{x}/b"] { x } on b(x: Int) [GET "/a/{x}"] { x } }',
        'cell A { on a(x: Int) [GET "/b/{x}"] { x } on b(x: Int) [GET "/a/{x}"] { x } }',
    ),
    CodeInfo(
        "E402",
        "Parameter does not match the route",
        "Each path variable names a parameter that takes a single value, such as a String or an"
        " Int. A GET has no body, so its other parameters must fit in the query string.",
        'cell A { on item(id: Int) [GET "/items/{key}"] { id } }',
        'cell A { on item(id: Int) [GET "/items/{id}"] { id } }',
    ),
    CodeInfo(
        "E403",
        "GET route writes",
        "Browsers, crawlers and proxies repeat and prefetch GET requests, so the handler and the"
        " handlers it calls must not write, emit or enqueue jobs. Use another method, and declare"
        " a Python handler that only reads as `pure`.",
        'cell A { on ticket() [GET "/tickets"] { next_id() } }',
        'cell A { on ticket() [POST "/tickets"] { next_id() } }',
    ),
    CodeInfo(
        "E404",
        "Invalid error handler",
        "A program has at most one `[error_handler]`. It takes the error as its only parameter,"
        " returns the body of the response, and does not write.",
        "cell A { on failed() [error_handler] { 1 } }",
        'cell A { on failed(error: Map) [error_handler] { map("detail", error.message) } }',
    ),
    CodeInfo(
        "E405",
        "Tokens are not configured",
        "`issue_token` signs with the secret named in the `[auth.jwt]` section of soma.toml. Add"
        " the section, or start a session with `sign_in`.",
        'cell A { on login() { issue_token("ann") } }',
        'cell A { on login() { sign_in("ann") } }',
    ),
)
