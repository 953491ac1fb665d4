"""Finds out why a connection has failed, and so whether another attempt can succeed.

Each pooler has its own messages, and PostgreSQL translates its own. psycopg reports nothing else,
so this makes a further attempt, and looks at how far it gets and at the SQLSTATE.
"""

import ctypes
import os
import re
import selectors
import socket
import sys
from contextlib import suppress
from enum import IntEnum
from typing import Any

import psycopg
from psycopg import pq
from psycopg.conninfo import conninfo_attempts, make_conninfo
from psycopg.pq.abc import PGconn

from ....core.base import limits

_PQERRORS_SQLSTATE = 3
_SQLSTATE = re.compile(rb":  ([0-9A-Z]{5})$", re.MULTILINE)
_WRONG_SETTINGS = (b"28", b"3D", b"42", b"22", b"0A", b"55")
"""The SQLSTATE classes of a wrong login or name, a missing privilege, invalid options, and a
database that its owner has closed."""
_CANNOT_CONNECT_NOW = b"57P03"
_PROTOCOL_VIOLATION = b"08P01"
"""PgBouncer's code for every error. It checks its limits before it asks for the password."""


class Refusal(IntEnum):
    """Why there is no connection. Among several hosts, the highest value counts."""

    UNREACHABLE = 0
    """Nothing accepts connections at the address."""
    NOT_READY = 1
    """The server is silent, hangs up, is starting or is a standby."""
    FULL = 2
    """The server responds with an error that is not about the URL, or has room again."""
    WRONG_SETTINGS = 3
    """The credentials, the database's name, TLS or an option."""


def diagnose(parameters: dict[str, Any]) -> Refusal:
    """Return why a connection with libpq's `parameters` has just failed."""
    try:
        hosts = conninfo_attempts(parameters)
    except psycopg.Error:  # no name resolves
        return Refusal.UNREACHABLE
    return max(_try_host(make_conninfo("", **host)) for host in hosts)


def _try_host(conninfo: str) -> Refusal:
    attempt = pq.PGconn.connect_start(conninfo.encode())
    try:
        if attempt.status == pq.ConnStatus.BAD:  # there is no route, or an option is invalid
            return Refusal.UNREACHABLE
        _report_sqlstates(attempt)
        polled: int = pq.PollingStatus.WRITING
        while polled not in (pq.PollingStatus.OK, pq.PollingStatus.FAILED):
            stage = attempt.status
            try:
                _wait_for_server(attempt, is_reading=polled == pq.PollingStatus.READING)
            except ConnectionResetError, BrokenPipeError:
                return Refusal.NOT_READY
            except OSError:
                return Refusal.UNREACHABLE if stage == pq.ConnStatus.STARTED else Refusal.NOT_READY
            polled = attempt.connect_poll()
        return Refusal.FULL if polled == pq.PollingStatus.OK else _refusal_of(attempt, stage)
    finally:
        attempt.finish()


def _report_sqlstates(attempt: PGconn) -> None:
    """Have libpq put SQLSTATEs in place of messages, with a function that psycopg does not wrap."""
    module = sys.modules[pq.PGconn.__module__]
    # Windows does not look for it in the extension's libraries. There, every refusal is retried.
    with suppress(AttributeError, OSError):
        libpq = module.impl.pq if pq.__impl__ == "python" else ctypes.CDLL(module.__file__)
        libpq.PQsetErrorVerbosity(ctypes.c_void_p(attempt.pgconn_ptr), _PQERRORS_SQLSTATE)


def _wait_for_server(attempt: PGconn, is_reading: bool) -> None:
    """Return once an attempt can continue. Raise OSError for what libpq reports only in words."""
    with (
        socket.socket(fileno=socket.dup(attempt.socket)) as duplicate,
        selectors.DefaultSelector() as selector,
    ):
        selector.register(duplicate, selectors.EVENT_READ if is_reading else selectors.EVENT_WRITE)
        if not selector.select(limits.POSTGRES_DIAGNOSIS_SECONDS):
            raise TimeoutError
        if is_reading:
            if not duplicate.recv(1, socket.MSG_PEEK):
                raise ConnectionResetError
        elif code := duplicate.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))


def _refusal_of(attempt: PGconn, stage: int) -> Refusal:
    """Classify an attempt that has failed in a `stage`, which is a `pq.ConnStatus`."""
    states = _SQLSTATE.findall(attempt.error_message)
    is_login_rejected = _PROTOCOL_VIOLATION in states and attempt.used_password
    if attempt.needs_password or is_login_rejected:
        return Refusal.WRONG_SETTINGS
    if not states:
        is_tls_failure = stage == pq.ConnStatus.SSL_STARTUP
        return Refusal.WRONG_SETTINGS if is_tls_failure else Refusal.NOT_READY
    if _CANNOT_CONNECT_NOW in states:
        return Refusal.NOT_READY
    # `sslmode=prefer` tries with and without TLS, and pg_hba.conf may reject one of the two.
    is_wrong = all(state.startswith(_WRONG_SETTINGS) for state in states)
    return Refusal.WRONG_SETTINGS if is_wrong else Refusal.FULL
