"""Request headers like those of a browser's `fetch` behind a proxy that adds a request id.

Identical minimal headers would flatter a server that caches parsed request heads, as Soma does.
"""

_HEADERS = (
    b"Host: 127.0.0.1\r\n"
    b"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0\r\n"
    b"Accept: application/json\r\n"
    b"Accept-Language: en-US,en;q=0.5\r\n"
    b"Accept-Encoding: gzip, deflate, br\r\n"
    b"Origin: http://127.0.0.1\r\n"
    b"Sec-Fetch-Site: same-origin\r\n"
    b"Cookie: theme=dark; visitor=%032x\r\n"
    b"X-Request-Id: %016x%016x\r\n"
)


def browser_headers(client: int, request: int) -> bytes:
    """Return header lines with a cookie per client and an id per request."""
    return _HEADERS % (client, client, request)
