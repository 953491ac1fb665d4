"""`tracestate` is validated, bounded, and stored with jobs."""

import pytest

from somart.core.context.trace_context import parse_stored, stored_trace, trace_of, use_trace

PARENT = b"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
MANY = [f"k{number}=v" for number in range(40)]
LONG = [f"k{number}={'v' * 200}" for number in range(3)]


@pytest.mark.parametrize(
    ("sent", "kept"),
    [
        ("", ""),
        ("a=1 ,\t b@c=x y,,", "a=1,b@c=x y"),
        ("A=1,a,a=,a=\x01,a=\xe9,ok=1", "ok=1"),
        (",".join(MANY), ",".join(MANY[:32])),
        (",".join(LONG), ",".join(LONG[:2])),
    ],
)
def test_a_job_inherits_the_valid_part_of_tracestate(sent, kept):
    trace = trace_of({b"traceparent": PARENT, b"tracestate": sent.encode("latin-1")})
    assert trace.state == kept
    with use_trace(trace):
        assert parse_stored(stored_trace()) == trace


def test_tracestate_is_ignored_without_a_valid_parent():
    assert trace_of({b"traceparent": b"00-0", b"tracestate": b"a=1"}) is None
    assert parse_stored("") is None
