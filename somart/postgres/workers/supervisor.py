"""The supervisor: it owns the ports, deals connections to its workers in turn, and replaces them.

A shared socket would let one worker take most connections, and with SO_REUSEPORT a worker's exit
would reset those in its backlog. Workers are forked, so they share the compiled program and need no
arguments. The supervisor therefore has neither threads nor an event loop.
"""

import os
import select
import signal
import socket
import sys
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import NoReturn

from ...core.base.process_exit import exit_process
from ...core.http.servers.listener_drain import block_new_connections
from ...core.node.backend_interface import StartupError, advertised_address
from ...core.node.listeners import BACKLOG, listen, listen_for_metrics, websocket_port
from ...core.node.options import MAX_PORT, ServeOptions
from ...core.node.shutdown_signals import ShutdownController, SignalHandlers, wakeup_socketpair
from ...core.txn.program import ProgramSpec, served_cell
from ..database_checks import local_data
from .channel import (
    ACCEPTING,
    FAILED,
    HTTP,
    METRICS,
    RETIRING,
    WEBSOCKET,
    Connection,
    receive_socket,
    send_socket,
    socket_pair,
)
from .metrics import MetricsExchange
from .worker import Worker
lazy from ...core.operations.access_log import ServerLog

FIRST_BACKOFF, LAST_BACKOFF = 0.1, 10.0
"""The seconds before a worker is replaced. They double until one has run for `LAST_BACKOFF`."""
STOP_SECONDS = 20.0
"""How long after the grace period a worker is killed."""
_HANDSHAKE_SECONDS = 0.1
"""How long the ports stay open at a stop, for connections that have begun."""
_RETRY_SECONDS = 0.01

Serve = Callable[["ServeOptions", Worker], int]


class _Process:
    """A worker's process. The supervisor keeps `far` too, to recover unreceived connections."""

    def __init__(self) -> None:
        self.channel, self.far = socket_pair()
        self.pid = 0
        self.started = time.monotonic()
        self.accepting = self.retiring = self.stopping = False
        self._received = b""

    def hear(self) -> None:
        """Read the worker's messages."""
        with suppress(BlockingIOError):
            self._received += self.channel.recv(1 << 16)
        messages = self._received.partition(FAILED)[0]
        self.accepting, self.retiring = ACCEPTING in messages, RETIRING in messages

    def stop(self) -> None:
        """Let the worker finish the connections that it has, and exit."""
        if not self.stopping:
            self.stopping = True
            self.channel.shutdown(socket.SHUT_WR)

    @property
    def failure(self) -> str:
        return self._received.partition(FAILED)[2].decode(errors="replace")

    def unreceived(self) -> Iterator[Connection]:
        with suppress(BlockingIOError):
            while connection := receive_socket(self.far):
                yield connection

    def close(self) -> None:
        self.channel.close()
        self.far.close()


class _Slot:
    """The place of one worker, which outlasts its processes."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.process: _Process | None = None
        self.start_at = 0.0
        self.backoff = FIRST_BACKOFF
        self.metrics_peer, self.metrics_inbox = socket_pair()


class Supervisor:
    """Runs `serve` in each of `options.workers` processes. Raises StartupError."""

    def __init__(
        self, spec: ProgramSpec, options: ServeOptions, log: ServerLog, serve: Serve
    ) -> None:
        if local := local_data(spec):
            raise StartupError(
                f"workers cannot share the data directory of {local[0]}: remove `local`, or run "
                "separate nodes instead of --workers"
            )
        self._options = options
        self._log = log
        self._serve = serve
        self._listeners = dict.fromkeys(listen(options.host, options.port), HTTP)
        cell = served_cell(spec)
        if cell and (port := websocket_port(cell, options)) is not None and port <= MAX_PORT:
            self._listeners.update(dict.fromkeys(listen(options.host, port), WEBSOCKET))
        if options.metrics_port is not None:
            self._listeners.update(dict.fromkeys(listen_for_metrics(options), METRICS))
        self._ports = {tag: sock.getsockname()[1] for sock, tag in self._listeners.items()}
        log.node = options.node_id or advertised_address(options, self._ports[HTTP])
        self._slots = [_Slot(number) for number in range(1, options.workers + 1)]
        self._turns = {tag: deque(self._slots) for tag in self._ports}
        self._pending: deque[Connection] = deque()
        self._stopper = ShutdownController()
        self._started = self._reopens = False
        self._code = 0

    def run(self) -> int:
        """Serve until a signal stops all workers or one cannot start. Return the exit code."""
        signals = SignalHandlers(self._stopper, self._reopen, self._options.log_file is not None)
        before = signal.signal(signal.SIGCHLD, lambda *_: None)  # only to end the wait
        try:
            with wakeup_socketpair() as self._wakeup, signals:
                while not (self._stopper.requests or self._code):
                    self._step(self._start_due())
                self._stop()
        finally:
            signal.signal(signal.SIGCHLD, before)
        return self._code

    def _reopen(self) -> None:
        self._reopens = True

    def _processes(self) -> list[_Process]:
        return [slot.process for slot in self._slots if slot.process is not None]

    def _step(self, seconds: float | None) -> bool:
        """Wait at most `seconds` for a connection, a message or a signal, and handle it.

        Return whether connections may still be waiting.
        """
        woken, poll = self._wakeup[1], select.poll()
        channels = {process.channel.fileno(): process for process in self._processes()}
        if is_congested := bool(self._pending):  # the backlog waits until a worker has room
            seconds = _RETRY_SECONDS
        listeners = self._listeners if self._started and not is_congested else {}
        for descriptor in (*channels, *(sock.fileno() for sock in (woken, *listeners))):
            poll.register(descriptor, select.POLLIN)
        ready = dict(poll.poll(None if seconds is None else max(0, seconds) * 1000))
        for descriptor in ready.keys() & channels.keys():
            (process := channels[descriptor]).hear()
            # Ctrl-C and systemd signal all processes, and the backlog still needs the workers.
            if process.retiring and not self._stopper.requests:
                process.stop()
        if woken.fileno() in ready:
            woken.recv(4_096)
            self._reap()
        if self._reopens:
            self._reopens = False
            self._log.reopen()
            self._signal_all(signal.SIGUSR1)
        self._deal()
        for listener in listeners:
            if listener.fileno() in ready:
                self._accept(listener)
        return is_congested or bool(self._pending)

    # --- connections ------------------------------------------------------------------------------

    def _accept(self, listener: socket.socket) -> None:
        for _ in range(BACKLOG):
            try:
                self._pending.append((self._listeners[listener], listener.accept()[0]))
            except BlockingIOError:
                return
            except ConnectionError:  # the client has given up
                continue
            except OSError:  # out of descriptors or memory
                time.sleep(_RETRY_SECONDS)
                return
            self._deal()
            if self._pending:
                return

    def _deal(self) -> None:
        while self._pending and self._hand_over(*self._pending[0]):
            self._pending.popleft()[1].close()

    def _hand_over(self, tag: bytes, connection: socket.socket) -> bool:
        """Send a connection to the next worker that can take it, and return whether one could."""
        turns = self._turns[tag]
        for _ in range(len(turns)):
            process = turns[0].process
            turns.rotate(-1)
            if process and process.accepting and send_socket(process.channel, tag, connection):
                return True
        return False

    # --- processes --------------------------------------------------------------------------------

    def _start_due(self) -> float | None:
        """Start the missing workers, and return the seconds until the next one is due.

        The first worker starts alone, so that only it prepares the database and warns about it.
        """
        accepting = sum(process.accepting for process in self._processes())
        if not self._started and accepting == len(self._slots):
            self._started = True
            self._log.line(f"workers: {accepting} started")
        wanted = self._slots if self._started or accepting else self._slots[:1]
        for slot in wanted:
            if slot.process is None and slot.start_at <= time.monotonic() and not self._code:
                self._fork(slot)
        due = [slot.start_at - time.monotonic() for slot in wanted if slot.process is None]
        return min(due, default=None)

    def _fork(self, slot: _Slot) -> None:
        sys.stdout.flush()
        try:
            slot.process = process = _Process()
            process.pid = os.fork()
        except OSError as error:
            self._ended(slot, f"cannot start a worker: {error.strerror}")
            return
        if process.pid == 0:
            self._become_worker(slot, process)

    def _become_worker(self, slot: _Slot, process: _Process) -> NoReturn:
        code = 1
        try:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            channel = process.far.dup()
            inherited = (*self._wakeup, *self._listeners, *(sock for _, sock in self._pending))
            for sock in inherited:
                sock.close()
            for other in self._processes():
                other.close()
            metrics = MetricsExchange(slot.metrics_inbox, [s.metrics_peer for s in self._slots])
            first = slot.number == 1 and not self._started
            options = replace(self._options, node_id=f"{self._log.node}-{slot.number}")
            if (peers := options.peer_address) is not None and peers[1]:
                options = replace(options, peer_address=(peers[0], peers[1] + slot.number - 1))
            code = self._serve(options, Worker(channel, self._ports, metrics, first))
            sys.stdout.flush()
        except BaseException:
            traceback.print_exc()
        finally:
            exit_process(code)  # it must not return, since the callers are the supervisor's

    def _reap(self) -> None:
        """Handle the children that have exited. As process 1, that includes adopted ones."""
        with suppress(ChildProcessError):
            while (exited := os.waitpid(-1, os.WNOHANG))[0]:
                code = os.waitstatus_to_exitcode(exited[1])
                how = f"was killed by signal {-code}" if code < 0 else f"exited with status {code}"
                for slot in self._slots:
                    if slot.process is not None and slot.process.pid == exited[0]:
                        slot.process.hear()
                        self._ended(slot, f"worker {slot.number} {how}", code == 0)

    def _ended(self, slot: _Slot, how: str, clean: bool = False) -> None:
        process, slot.process, now = slot.process, None, time.monotonic()
        failure = "" if process is None else process.failure
        if process is not None:
            self._pending.extend(process.unreceived())
            process.close()
            if now - process.started > LAST_BACKOFF:
                slot.backoff = FIRST_BACKOFF
        if self._code or self._stopper.requests > 1 or (self._stopper.requests and clean):
            return
        if self._stopper.requests or not self._started:
            self._log.line(f"error: {failure or how}")
            self._code = 1
            return
        reason = f"{how}: {failure}" if failure else how
        self._log.line(f"warning: {reason}; replacing it in {slot.backoff:g} s")
        slot.start_at, slot.backoff = now + slot.backoff, min(2 * slot.backoff, LAST_BACKOFF)

    def _signal_all(self, number: int) -> None:
        for process in self._processes():
            os.kill(process.pid, number)

    # --- stopping ---------------------------------------------------------------------------------

    def _stop(self) -> None:
        """Hand over the backlog, let the workers finish, and kill them at a second signal."""
        deadline = time.monotonic() + self._options.limits.grace_seconds + STOP_SECONDS

        def may_wait() -> bool:
            return self._stopper.requests < 2 and time.monotonic() < deadline

        self._started |= any(process.accepting for process in self._processes())
        for listener in self._listeners:
            block_new_connections(listener)
        closing = time.monotonic() + _HANDSHAKE_SECONDS
        while may_wait() and any(p.accepting and not p.stopping for p in self._processes()):
            if not self._step(closing - time.monotonic()) and time.monotonic() >= closing:
                break
        while self._listeners:
            self._listeners.popitem()[0].close()
        for process in self._processes():
            process.stop()
        while may_wait() and self._processes():
            self._step(deadline - time.monotonic())
        self._signal_all(signal.SIGKILL)
        while self._processes():
            self._step(None)
