"""A fake resolver and a fake connector, through which every connection ends at one receiver.

The connector ignores the address that it is given and returns a stream in memory, and trio can
create no socket. So even a client without any guard reaches nothing else.
"""

import socket
from contextlib import suppress
from unittest.mock import Mock, patch

import h11
import trio
import trio.testing

PUBLIC = "93.184.216.34"


class FakeInternet:
    """The receiver responds to `/STATUS?LOCATION` as the path says, and never to `/hang`."""

    def __init__(self):
        self.records = {}
        """The addresses that successive lookups of a name give. The last ones stay."""
        self.unreachable = set()
        self.tls = None
        self.connections = []
        self.requests = []

    def run(self, function, *args):
        async def main():
            trio.socket.set_custom_hostname_resolver(self)
            no_sockets = Mock(**{"socket.side_effect": AssertionError("a real socket")})
            trio.socket.set_custom_socket_factory(no_sockets)
            async with trio.open_nursery() as self._nursery:
                result = await function(*args)
                self._nursery.cancel_scope.cancel()
            return result

        with patch("trio.open_tcp_stream", self._connect):
            return trio.run(main)

    async def getaddrinfo(self, host, port, *_):
        results = self.records.get(host.decode(), [[PUBLIC]])
        addresses = results.pop(0) if len(results) > 1 else results[0]
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(0, socket.SOCK_STREAM, 0, "", (address, port)) for address in addresses]

    async def _connect(self, host, port, **_):
        self.connections.append(host)
        if host in self.unreachable:
            raise ConnectionRefusedError
        client, server = trio.testing.memory_stream_pair()
        if port == 443:
            server = trio.SSLStream(server, self.tls, server_side=True, https_compatible=True)
        self._nursery.start_soon(self._serve, server)
        return _IdleSocket(client)

    async def _serve(self, stream):
        with suppress(trio.BrokenResourceError):
            while request := await self._receive(stream):
                status, _, location = request.target.decode()[1:].partition("?")
                if status == "hang":
                    await trio.sleep_forever()
                head = f"HTTP/1.1 {status} X\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n"
                await stream.send_all(head.encode())

    async def _receive(self, stream):
        parser = h11.Connection(h11.SERVER)
        body = b""
        while True:
            match event := parser.next_event():
                case h11.NEED_DATA:
                    parser.receive_data(await stream.receive_some())
                case h11.Request():
                    request = event
                case h11.Data():
                    body += event.data
                case h11.EndOfMessage():
                    host = dict(request.headers)[b"host"]
                    self.requests.append(b" ".join([request.method, host, body]).decode().strip())
                    return request
                case _:
                    return None


class _IdleSocket:
    """Passes for a `SocketStream`, which the pool asks whether its peer has closed it."""

    __class__ = trio.SocketStream
    socket = Mock(**{"is_readable.return_value": False})

    def __init__(self, stream):
        self._stream = stream

    def __getattr__(self, name):
        return getattr(self._stream, name)
