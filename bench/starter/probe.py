"""Runs `soma` and counts its work for `counts.py`: `probe.py SOCKET ARGUMENTS...`.

The Unix socket takes a command on each line, and responds with the counts so far as JSON:

    freeze    stop all clocks that measure durations, for good
    trace     count the bytecodes of the event loop's thread from now on
    untrace   stop that, since it makes the node many times slower
    read      only respond

On a frozen node no timer fires, so no poll runs. Nor does any decision depend on the machine's
speed, such as whether a statement is slow or a handler has used up its time slice.
"""

import json
import math
import socket
import sys
import threading
import time

CLOCKS = "monotonic", "perf_counter", "process_time", "thread_time"
UNCOUNTED = "starter/probe.py", "_instrumentation.py"
"""The probe, and trio's calls of it."""


class Clocks:
    """Replaces the clocks of `time`, which must happen before other modules import them."""

    def __init__(self):
        self._real = {name: getattr(time, name) for name in CLOCKS}
        self.frozen = {}
        for name in CLOCKS:
            setattr(time, name, self._replacement(name))
        del time.pthread_getcpuclockid  # without it, time slices are measured by `process_time`

    def _replacement(self, name):
        return lambda: self.frozen.get(name) or self._real[name]()

    def freeze(self):
        self.frozen = {name: read() for name, read in self._real.items()}

    # The following methods are those of a `trio.abc.Clock`.

    def start_clock(self):
        pass

    def current_time(self):
        return time.monotonic()

    def deadline_to_sleep_time(self, deadline):
        seconds = deadline - self.current_time()
        # Otherwise the loop would keep waking up for a deadline that never comes.
        return math.inf if self.frozen and seconds > 0 else seconds


class Counter:
    """A trio instrument that counts bytecodes, and knows when the loop has nothing to do."""

    def __init__(self):
        self.bytecodes = self.round_trips = 0
        self.is_tracing = False
        self.idle = threading.Event()

    def before_io_wait(self, timeout):
        if timeout > 0:
            self.idle.set()

    def after_io_wait(self, _timeout):
        self.idle.clear()
        sys.settrace(self._enter if self.is_tracing else None)

    def _enter(self, frame, _event, _argument):
        if frame.f_code.co_filename.endswith(UNCOUNTED):
            return None
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        return self._step

    def _step(self, _frame, event, _argument):
        if event == "opcode":
            self.bytecodes += 1
        return self._step


def instrument(clocks, counter):
    """Make the event loop deterministic, and count its work and what it sends to PostgreSQL."""
    import trio

    from somart.core.txn import preempt
    from somart.postgres.store.connections.connection import Connection

    run, send = trio.run, Connection._send

    def instrumented_run(*arguments, **options):
        return run(*arguments, **options | {"clock": clocks, "instruments": [counter]})

    def counted_send(*arguments):
        counter.round_trips += 1
        return send(*arguments)

    def start_endless_slice():
        preempt.due = False

    trio.run = instrumented_run
    trio._core._run._r.random = lambda: 0.0  # trio would run ready tasks in a random order
    Connection._send = counted_send
    preempt.start_timer = start_endless_slice  # its thread would sleep in real time


def obey(listener, clocks, counter):
    link, _ = listener.accept()
    with link, link.makefile() as commands:
        for command in map(str.strip, commands):
            counter.idle.wait()  # a node still has work to do after it has sent a response
            if command == "freeze":
                clocks.freeze()
            elif command in ("trace", "untrace"):
                counter.is_tracing = command == "trace"
            counts = {"round_trips": counter.round_trips, "bytecodes": counter.bytecodes}
            link.sendall(f"{json.dumps(counts)}\n".encode())


def main():
    clocks, counter = Clocks(), Counter()
    instrument(clocks, counter)
    listener = socket.create_server(sys.argv.pop(1), family=socket.AF_UNIX)
    threading.Thread(target=obey, args=(listener, clocks, counter), daemon=True).start()

    from somac import cli

    cli.main()


if __name__ == "__main__":
    main()
