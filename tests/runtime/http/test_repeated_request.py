"""A request that reuses the head of the previous one skips its constructor."""

from somart.core.http.messages.message import Request


def test_it_starts_with_the_fields_of_a_new_request(monkeypatch):
    def fields(request):
        names = set(Request.__slots__) - {"fast_path"}
        return {name: getattr(request, name) for name in names if hasattr(request, name)}

    previous = Request("POST", "/a?b=1", {b"cookie": b"c"}, b"old")
    monkeypatch.setattr("time.time", lambda: previous.received_at + 60)
    new = Request("POST", "/a?b=1", {b"cookie": b"c"}, b"new")
    assert fields(previous.again(b"new")) == fields(new)
