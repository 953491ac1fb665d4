"""The server log: one line per request, plus error locations, on stderr or in a rotatable file."""

import json
import os
import re
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, TextIO

from ..base.error_tracking import NODE
from ..base.exception_summary import stand_in, summarize
from ..base.log_escaping import escape_controls, printable
from ..base.secret_text import mask_printed, mask_text
from ..base.url_credentials import without_secret_parameters, without_url_paths
from ..context import trace_context
from ..context.call_context import ENTITY, CallContext
from ..txn.transaction import CURRENT, current_call
from .log_format import (
    ERROR,
    INFO,
    JSON,
    PRINT,
    TEXT,
    UNNAMED,
    WARNING,
    Fields,
    as_json,
    as_text,
    split_level,
)

LOG_RIGHTS = 0o640
"""Readable by the group too, since log collectors usually run as a different user."""

_LONGEST_USER = 200
_PLAIN_USER = re.compile(r"[\w.:|/@+-]+")


class LogFile:
    """An append-only log file that can be reopened after a tool such as logrotate moves it."""

    def __init__(self, path: Path) -> None:
        """Open the file. Raises OSError if it is not writable."""
        self._path = path
        self._stream = self._open()
        self._moved = False

    def _open(self) -> TextIO:
        opener = partial(os.open, mode=LOG_RIGHTS)
        return open(self._path, "a", encoding="utf-8", newline="\n", opener=opener)

    def write(self, text: str) -> None:
        if self._moved:
            self._moved = False
            self._reopen_stream()
        self._stream.write(text)

    def flush(self) -> None:
        self._stream.flush()

    def reopen(self) -> None:
        """Reopen the path before the next line. If that fails, keep writing to the old file.

        The reopening is deferred because a signal handler may call this in the middle of a write.
        """
        self._moved = True

    def _reopen_stream(self) -> None:
        try:
            stream = self._open()
        except OSError:
            return
        self.close()
        self._stream = stream

    def close(self) -> None:
        try:
            self._stream.close()
        except OSError:  # no disk space for the last line
            return


class ServerLog:
    """Writes log lines to `stream`, or to stderr by default.

    `requests` enables the access log, and `verbose` adds inputs and outputs. Each line includes
    `node` once that is known.
    """

    def __init__(
        self,
        requests: bool = True,
        verbose: bool = False,
        stream: TextIO | LogFile | None = None,
        form: str = TEXT,
        clock: Callable[[], float] = time.time,
    ) -> None:
        self.requests = requests
        self.verbose = verbose
        self.structured = form == JSON
        self.node = UNNAMED
        self.shown_path: Callable[[str], str] = str
        self._stream = stream
        self._clock = clock

    def line(self, text: str) -> None:
        """Write each line of `text`, at the level that its prefix states.

        An error is that of the node itself, so error trackers learn of it here.
        """
        for line in text.split("\n"):
            self.record(*split_level(line))
        if text.startswith(f"{ERROR}: "):
            NODE.error(printable(mask_text(without_url_paths(split_level(text)[1]))))

    def error(self, text: str) -> None:
        """Write each line of a program's failure, of which `report_failure` tells the trackers."""
        for line in text.split("\n"):
            self.record(ERROR, line)

    def record(self, level: str, text: str, fields: Fields | None = None) -> None:
        """Write one line, dropping it if the write fails, since the next one may succeed.

        `fields` only appear in JSON logs, so `text` must contain everything that a reader needs.
        """
        stream = self._stream if self._stream is not None else sys.stderr
        try:
            stream.write(self.shaped(level, text, fields))
            stream.flush()
        except OSError, ValueError:
            return

    def shaped(self, level: str, text: str, fields: Fields | None = None) -> str:
        """Return the line in the configured log format."""
        now, text = self._clock(), mask_text(text)
        if not self.structured:
            return as_text(now, self.node, level, text)
        return as_json(now, self.node, level, text, {**_context_fields(), **(fields or {})})

    def output(self, stream: TextIO) -> HandlerStdout:
        """Wrap `stream` for use as the standard output of handlers."""
        return HandlerStdout(stream, self)

    def printed(self, text: str, may_pause: bool = False) -> str:
        """Return the line for what a program has printed, without its secrets."""
        now, text = self._clock(), mask_printed(text, may_pause)
        if self.structured:
            return as_json(now, self.node, INFO, text, {**_context_fields(), "printed": True})
        return as_text(now, self.node, PRINT, escape_controls(text, may_pause))

    def reopen(self) -> None:
        """Reopen the log file, if there is one."""
        if isinstance(self._stream, LogFile):
            self._stream.reopen()

    def close(self) -> None:
        """Close the log file, if there is one."""
        if isinstance(self._stream, LogFile):
            self._stream.close()

    def request(
        self,
        method: str,
        target: str,
        status: int,
        seconds: float,
        error: str | None,
        fields: Fields | None = None,
        call: CallContext | None = None,
        user: str | None = None,
    ) -> None:
        """Log `{METHOD} {url} → {status} {ms}ms`, the error for a 500, any reads and the user."""
        if not self.requests:
            return
        target, error = self.shown_request(target, error)
        tail = f" {printable(error)}" if error is not None and status == 500 else ""
        method, target = printable(method), printable(target)
        text = f"{method} {target} → {status} {round(seconds * 1000)}ms{tail}"
        is_unready = (status, target) == (503, "/__soma/ready")  # as at every start and stop
        level = WARNING if is_unready else ERROR if status >= 500 else INFO
        if not self.structured:
            if call is not None and (call.rows_read or call.round_trips):
                text += f" rows_read={call.rows_read} round_trips={call.round_trips}"
            self.record(level, text if user is None else f"{text} user={_quoted(user)}")
            return
        shown = {"method": method, "path": target, "status": status, "ms": round(seconds * 1e3, 3)}
        self.record(level, text, {**shown, "user": user, "error": error, **(fields or {})})

    def shown_request(self, target: str, error: str | None) -> tuple[str, str | None]:
        """Return a request's target and its error, which may quote that, without secrets."""
        path, separator, query = target.partition("?")
        shown = self.shown_path(path)
        if error is not None:
            error = mask_text(without_secret_parameters(error.replace(path, shown)))
        return shown + without_secret_parameters(separator + query), error

    def withheld(self, request_id: str, message: str, route: str, location: str | None) -> None:
        """Log the message of an error, of which the client has received only the `request_id`."""
        where = route if location is None else f"{route} at {location}"
        text = f"request {request_id} failed: {printable(message)} ({printable(where)})"
        self.record(ERROR, text, {"request_id": request_id, "route": route, "place": location})

    def denial(self, path: str, reason: str) -> None:
        """Log why a caller's credentials were rejected. The client chooses part of the reason."""
        if reason:
            path = self.shown_path(path)
            self.record(INFO, f"auth: denied {printable(path[:200])}: {printable(reason[:500])}")

    def location(self, location: str, status: int = 500) -> None:
        """Log the source location and the callers of the failure that was just logged."""
        for line in f"at {location}".split("\n"):
            self.record(ERROR if status >= 500 else INFO, f"  {printable(line)}")

    def fault(self, error: BaseException) -> None:
        """Log an internal server error with its traceback."""
        for text in "".join(traceback.format_exception(error)).splitlines():
            self.record(ERROR, f"internal error: {printable(text)}")
        summaries = [
            item._replace(message=printable(mask_text(item.message))) for item in summarize(error)
        ]
        NODE.error("internal error", exc_info=stand_in(summaries))

    def detail(self, name: str, value: str) -> None:
        """Log a detail of a request, if `--verbose` is set."""
        if self.verbose:
            self.record(INFO, f"  {name}: {printable(value)}")


def _quoted(user: str) -> str:
    """Return a name that a client may have chosen, so that it cannot pass for other fields."""
    user = user[:_LONGEST_USER]
    return user if _PLAIN_USER.fullmatch(user) else printable(json.dumps(user, ensure_ascii=False))


def _context_fields() -> Fields:
    """Return the current trace, handler and entity, where known, as log fields."""
    trace, transaction = trace_context.CURRENT.get(), CURRENT.get(None)
    cause = current_call()
    return {
        "trace": None if trace is None else trace.id,
        "handler": None if cause is None else f"{cause.cell}.{cause.handler}",
        "entity": (transaction and transaction.entity) or ENTITY.get(),
    }


class HandlerStdout:
    """Standard output for handlers, on which each line has the form of the `log`.

    No output can thus pass for a line of the node. Write errors such as a full disk are ignored.
    """

    def __init__(self, stream: TextIO, log: ServerLog) -> None:
        self._stream = stream
        self._log = log
        self._begun = ""

    def write(self, text: str) -> int:
        """Write the complete lines that Python code has printed."""
        *lines, self._begun = (self._begun + text).split("\n")
        self._emit("".join([self._log.printed(line) for line in lines]))
        return len(text)

    def write_paced(self, text: str) -> int:
        """Write one line for `print`. Every poll comes before the output, so none is repeated."""
        self._emit(self._log.printed(text.removesuffix("\n"), may_pause=True))
        return len(text)

    def _emit(self, lines: str) -> None:
        with suppress(OSError, ValueError):
            self._stream.write(lines)
            self._stream.flush()  # a file or a pipe would get the line only when its buffer is full

    def flush(self) -> None:
        try:
            self._stream.flush()
        except OSError, ValueError:
            return

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
