"""A request that repeats the head of the previous one is not parsed again."""

import pytest
from msgspec.structs import asdict

from somart.core.http.messages.limits import DEFAULT_LIMITS
from somart.core.http.messages.request_parser import RequestParser

HEAD = b"POST /a?b=1 HTTP/1.1\r\nHost: h\r\nCookie: c\r\nContent-Length: 3\r\n\r\n"


def last_request(*bodies):
    parser = RequestParser(DEFAULT_LIMITS, None, "192.0.2.1", True)
    for body in bodies:
        parser.feed(HEAD + body)
        request = parser.requests.pop()
    return request


def test_it_has_the_fields_of_a_new_request():
    assert asdict(last_request(b"old", b"new")) == asdict(last_request(b"new"))


def test_a_request_cannot_be_changed():
    with pytest.raises(AttributeError, match="immutable"):
        last_request(b"old").body = b"new"
