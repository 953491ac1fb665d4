"""A bus channel with encryption, since requests carry credentials and data."""

import hmac
from collections.abc import Callable, Sequence
from itertools import count

import trio
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec import MsgspecError, msgpack

from ...core.bus.channel import Channel
from ...core.protocols.wire.frames import FrameError, Received
from ...core.protocols.wire.messages import Chunk
from .messages import PeerMessage

NONCE_BYTES = 12
_decode = msgpack.Decoder(list[PeerMessage]).decode


class Link:
    """Sends the messages of one turn of the event loop together.

    Both ends derive the same unique `id`, and a `receipt_cipher` whose key is never stored.
    """

    def __init__(self, channel: Channel) -> None:
        assert channel.keys is not None
        self._channel = channel
        self._sealer, self._opener = (AESGCM(_derive(key, b"messages")) for key in channel.keys)
        self._sent, self._received = count(), count()
        self._unsent: list[PeerMessage] = []
        self._has_unsent = trio.Event()
        self.id = _derive(min(channel.keys), b"id")[:12].hex()
        self.receipt_cipher = AESGCM(_derive(min(channel.keys), b"receipts"))
        self.peer = channel.peer.id
        self.is_open = True

    def send(self, message: PeerMessage) -> None:
        """Queue a message. It is lost only if the link closes."""
        if self.is_open:
            self._unsent.append(message)
            self._has_unsent.set()

    def flush(self) -> None:
        """Send the queued messages now."""
        if self._unsent:
            messages, self._unsent = self._unsent, []
            nonce = next(self._sent).to_bytes(NONCE_BYTES)
            try:
                sealed = self._sealer.encrypt(nonce, msgpack.encode(messages), None)
                self._channel.post(Chunk(sealed))
            except ValueError as error:  # too large, or not Unicode
                self.close(str(error))
            self._channel.flush()

    def close(self, reason: str) -> None:
        self.is_open = False
        self._channel.close(reason)

    async def run(self, receive: Callable[[PeerMessage], None]) -> str | None:
        """Pass on incoming messages until the link closes. Return why, unless the peer did it."""

        async def unpack(frames: Sequence[Received]) -> None:
            for frame, _ in frames:
                for message in self._open(frame.data if isinstance(frame, Chunk) else b""):
                    receive(message)

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_flushing)
                await self._channel.run(unpack)
                nursery.cancel_scope.cancel()
        finally:
            self.is_open = False
        return self._channel.reason

    def _open(self, sealed: bytes) -> list[PeerMessage]:
        try:
            nonce = next(self._received).to_bytes(NONCE_BYTES)
            return _decode(self._opener.decrypt(nonce, sealed, None))
        except (InvalidTag, MsgspecError) as error:
            raise FrameError(f"invalid message: {error}") from error

    async def _keep_flushing(self) -> None:
        while True:
            await self._has_unsent.wait()
            self._has_unsent = trio.Event()
            self.flush()


def _derive(key: bytes, purpose: bytes) -> bytes:
    return hmac.digest(key, b"soma peers " + purpose, "sha256")
