"""A download repeats its handler to check its access, however long that handler takes."""

import pytest
import trio
from trio.testing import MockClock

from somart.core.base import limits
from somart.core.errors import UNAVAILABLE, SomaError
from somart.core.http.access.stream_access import StreamAccess
from somart.core.http.messages.message import RequestRejected
from somart.core.http.routes.response_builder import reply
from somart.core.values.response_marker import STATUS
from somart.core.values.row_source import RowSource
from somart.core.values.value_types import Lambda

CHUNKS, CHUNK_SECONDS = 200, 0.1


def download(handler_seconds, error=None, error_after=0):
    """Return the chunks that arrive, whether the body is complete, and the time that it takes."""
    sent = 0

    async def source():
        await trio.sleep(CHUNK_SECONDS)
        return b"row" if sent < CHUNKS else b""

    result = {STATUS: 200, "_body": Lambda("", RowSource(lambda _: source))}

    async def handler():
        await trio.sleep(handler_seconds)
        if error is not None and sent >= error_after:
            raise error
        return result

    async def receive():
        nonlocal sent
        began, response = trio.current_time(), reply(result)
        response.access = StreamAccess(response, handler, False, True, lambda _: None)
        try:
            while await response.next_chunk():
                sent += 1
        except SomaError:
            return sent, False, trio.current_time() - began
        return sent, True, trio.current_time() - began

    return trio.run(receive, clock=MockClock(autojump_threshold=0))


@pytest.mark.parametrize("handler_seconds", [0, 0.4, 1.9, 3, 14, 60])
def test_checks_take_a_bounded_share_of_a_download(handler_seconds):
    sent, is_complete, seconds = download(handler_seconds)
    assert (sent, is_complete) == (CHUNKS, True)
    assert seconds <= 1.3 * CHUNKS * CHUNK_SECONDS + 2 * handler_seconds


@pytest.mark.parametrize("handler_seconds", [0, 3, 60])
@pytest.mark.parametrize("lost_after", [10, CHUNKS])
def test_a_download_that_loses_access_is_never_complete(handler_seconds, lost_after):
    sent, is_complete, _ = download(handler_seconds, RequestRejected(403, "no"), lost_after)
    assert not is_complete
    pause = max(limits.STREAM_ACCESS_SECONDS, 4 * handler_seconds)
    assert sent <= lost_after + pause / CHUNK_SECONDS


def test_a_download_ends_if_its_access_cannot_be_checked():
    _, is_complete, seconds = download(0.1, SomaError("no quorum", UNAVAILABLE))
    assert not is_complete
    assert seconds == pytest.approx(limits.STREAM_OUTAGE_SECONDS, abs=2)
