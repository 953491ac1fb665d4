"""Outgoing connections: the builtins `link`, `subscribe`, `ws_connect` and `ws_send`.

Connections last as long as the event loop. Incoming messages call the app's handlers, each in its
own transaction. Subscriptions reconnect when they break, as links do
(`somart/core/bus/program_links.py`). A `ws_connect` socket does not, and `ws_send` then fails.
"""

import sys
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import wraps
from typing import Any
from weakref import WeakKeyDictionary
lazy import random
lazy import secrets

lazy import trio

from ...base.log_escaping import printable
from ...base.url_credentials import redacted
from ...context.call_context import BUS
from ...context.external_effects import begin_effect
from ...errors import SomaError, type_error
from ...ops import text
from ...txn.transaction import CURRENT, check_final, reject_in_dry_run
from ...values.json_codec import keeping_digits, parse_if_json
from ...values.value_types import Value
from .client_sockets import CONNECT_SECONDS, ConnectionFailed, WebSocket
lazy from ...bus.channel import LinkError
lazy from ...bus.program_links import Links
lazy from ...executor.app import App, current_app
lazy from ...protocols.wire.cluster_config import ClusterConfig
lazy from ...protocols.wire.cluster_options import split_address
lazy from ...protocols.wire.handshake import Hello
lazy from ...protocols.wire.transport_security import BusSecurity
lazy from ...validation.dispatcher import Dispatcher, Principal
lazy from ...validation.handler_signature import ValidationError

_FIRST_BACKOFF_SECONDS, _MAX_BACKOFF_SECONDS = 0.1, 5.0

_sockets: WeakKeyDictionary[App, WebSocket] = WeakKeyDictionary()
"""The WebSocket that each app's `ws_send` writes to: the most recently opened one."""


def _stubbable(builtin: Callable[..., Awaitable[Value]]) -> Callable[..., Awaitable[Value]]:
    @wraps(builtin)
    async def call(*args: Value) -> Value:
        transaction: Any = CURRENT.get(None)
        doubles = transaction and transaction.app.doubles
        return await (doubles.connection(builtin, args) if doubles else builtin(*args))

    return call


@_stubbable
async def link(*args: Value) -> dict[str, Value]:
    """Link to a peer's bus: its events call handlers here, and signals emitted here go to it.

    The link reconnects when it breaks, for as long as the event loop runs.
    """
    if not args or type(args[0]) is not str or split_address(args[0]) is None:
        raise type_error('connect("host:port")')
    reject_in_dry_run("link")
    address = args[0]
    try:
        await _links_of(current_app()).connect(address)
    except LinkError as error:
        raise type_error(f"connect: {error}") from error
    sys.stderr.write(f"[bus] connected to {address}\n")
    return {"status": "connected", "peer": address}


def _links_of(app: App) -> Links:
    """Return the app's links, starting them if necessary. They run until the event loop ends."""
    if app.links is None:
        app.links = _unprotected_links(app)
    if not app.links.running:
        app.links.running = True
        trio.lowlevel.spawn_system_task(app.links.run, name="links")
    links: Links = app.links
    return links


def _unprotected_links(app: App) -> Links:
    instance = f"{app.spec.name}-{secrets.token_hex(8)}"
    return Links(
        app,
        Hello("link", app.spec.name, instance),
        config=ClusterConfig(),
        protection=BusSecurity(),
        rng=random.Random(instance),
        log=_note,
    )


def _note(line: str) -> None:
    sys.stderr.write(f"{line}\n")


@_stubbable
async def subscribe(*args: Value) -> dict[str, Value]:
    """Subscribe to a WebSocket: `{"event": n, "data": d}` calls n(d); other text calls ws(text)."""
    check_final("subscribe")
    socket = await _open_socket(args, "subscribe(url)")
    trio.lowlevel.spawn_system_task(
        _stay_subscribed, current_app(), args[0], socket, name="subscribe"
    )
    return {"status": "subscribed", "url": args[0]}


async def _stay_subscribed(app: App, url: str, first: WebSocket) -> None:
    """Listen, and reconnect with exponential backoff whenever the connection ends."""
    socket: WebSocket | None = first
    backoff = _FIRST_BACKOFF_SECONDS
    while True:
        if socket is not None:
            connected_at = trio.current_time()
            await _listen(app, socket)
            _note(f"[bus] lost the subscription to {redacted(url)}; reconnecting")
            if trio.current_time() - connected_at > _MAX_BACKOFF_SECONDS:
                backoff = _FIRST_BACKOFF_SECONDS
        await trio.sleep(backoff)
        backoff = min(2 * backoff, _MAX_BACKOFF_SECONDS)
        try:
            socket = await _open_socket((url,), "subscribe(url)")
            _note(f"[bus] subscribed to {redacted(url)} again")
        except SomaError:
            socket = None


async def _listen(app: App, socket: WebSocket) -> None:
    """Call a handler for each message. The feed is anonymous, and errors keep it open."""
    dispatcher = Dispatcher(app.spec)
    async with socket.stream, aclosing(socket.messages()) as messages:
        async for message in messages:
            await _handle(app, dispatcher, message)


async def _handle(app: App, dispatcher: Dispatcher, message: str) -> None:
    try:
        with keeping_digits():
            value = parse_if_json(message)
            is_event = type(value) is dict and type(value.get("event")) is str
            name, data = (value["event"], value.get("data")) if is_event else ("ws", message)
            try:
                cell = dispatcher.find(name, any_cell=True)
            except SomaError:
                _note(f"[bus] no handler for '{printable(name)}'{_visibility_hint(app, name)}")
                return
            args = dispatcher.admit(cell, name, Principal(), [data])
        await app.invoke(cell, name, args, BUS)
    except (SomaError, ValidationError) as error:
        _note(f"[bus] error in '{name}': {printable(str(error))}")


def _visibility_hint(app: App, name: str) -> str:
    exists = not name.startswith("_") and any(name in c.soma_handlers for c in app.top_level)
    return "; mark the handler `[public]` to let the feed call it" if exists else ""


@_stubbable
async def ws_connect(*args: Value) -> dict[str, Value]:
    """Open the WebSocket that `ws_send` writes to."""
    reject_in_dry_run("ws_connect")
    socket = await _open_socket(args, "ws_connect(url)")
    app = current_app()
    _sockets[app] = socket
    trio.lowlevel.spawn_system_task(_drain, socket, name=f"ws_connect {args[0]}")
    return {"status": "connected", "url": args[0]}


async def _open_socket(args: tuple[Value, ...], usage: str) -> WebSocket:
    if not args or type(args[0]) is not str:
        raise type_error(usage)
    try:
        with trio.fail_after(CONNECT_SECONDS):
            return await WebSocket.connect(args[0])
    except trio.TooSlowError as error:
        raise type_error("connect: timed out") from error
    except ConnectionFailed as error:
        raise type_error(f"connect: {error}") from error


async def _drain(socket: WebSocket) -> None:
    """Respond to pings and discard incoming messages."""
    async with socket.stream:
        async for _ in socket.messages():
            continue


@_stubbable
async def ws_send(*args: Value) -> None:
    """Send a value as text (`{}` without an argument) to the WebSocket of `ws_connect`."""
    check_final("ws_send")
    begin_effect()
    socket = _sockets.get(current_app())
    message = text(current_app().spec.to_wire(args[0])) if args else "{}"
    if socket is None or not await socket.send(message):
        raise type_error("ws_send: not connected")
