"""A file that is stored in its row behaves in Python like one that is stored in chunks."""

import io
from types import SimpleNamespace

from somart.core.executor.python.file_streams import STREAM, stored_stream, with_open_streams
from somart.core.values import Variant


def test_an_argument_can_be_returned_after_a_wrapper_has_closed_it():
    call = SimpleNamespace(exchange=None)
    stream = with_open_streams(Variant(STREAM, "stream", (b"a,b",)), call)
    with io.TextIOWrapper(stream, "utf-8") as lines:
        assert lines.read() == "a,b"
    assert stored_stream(call, stream) == b"a,b"
