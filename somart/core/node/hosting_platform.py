"""`--platform`: the port and database of a hosting platform, from `PORT` and `DATABASE_URL`.

Without the option a node never uses them, because they may belong to another program.
"""

from __future__ import annotations

import os
import re
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator

from ..base.log_escaping import printable
from ..protocols.wire.cluster_options import MAX_PORT
from .database_url import VARIABLE, DatabaseUrl

PORT = "PORT"
DATABASE_URL = "DATABASE_URL"
ALL_INTERFACES = "0.0.0.0"


def add_platform_argument(parser: ArgumentParser) -> None:
    """Add `--platform` to `parser`."""
    parser.add_argument(
        "--platform",
        action="store_true",
        help=f"on a hosting platform: listen on all interfaces at ${PORT}, and store the data in "
        f"${DATABASE_URL}; other options take precedence",
    )


def apply_platform(parser: ArgumentParser, parsed: Namespace) -> None:
    """Fill in the arguments that `--platform` implies. Exits with status 2 on a usage error."""
    if not parsed.platform:
        return
    if parsed.host is None:
        parsed.host = ALL_INTERFACES
    if parsed.port is None:
        parsed.port = _port(parser)
    if parsed.database is None and not os.environ.get(VARIABLE):
        parsed.database = _database(parser, parsed)


def _port(parser: ArgumentParser) -> int:
    word = os.environ.get(PORT, "").strip()
    if not word:
        parser.error(f"--platform needs the variable {PORT}: set it, or pass --port")
    if not re.fullmatch("[0-9]{1,5}", word) or not 1 <= int(word) <= MAX_PORT:
        parser.error(f"{PORT}: '{printable(word)}' is not a port from 1 to {MAX_PORT}")
    return int(word)


def _database(parser: ArgumentParser, parsed: Namespace) -> list[str] | None:
    url = os.environ.get(DATABASE_URL)
    if not url:
        # By identity, so that `--data` counts even if it names the default directory.
        if parsed.data is parser.get_default("data"):
            parser.error(
                f"--platform needs the variable {DATABASE_URL}, because a platform's disk is "
                "erased at each deploy: attach a PostgreSQL database, or pass --data DIR on a "
                "persistent volume"
            )
        return None
    try:
        DatabaseUrl.of(url)
    except ValueError as error:
        parser.error(f"{DATABASE_URL}: {error}")
    return [url]


def ignored_variables(parsed: Namespace, database: DatabaseUrl | None) -> Iterator[tuple[str, str]]:
    """Yield the name of each of a platform's variables that is set in vain, and its warning."""
    if parsed.platform:
        return
    port = os.environ.get(PORT, "").strip()
    if port and port != str(parsed.port):
        remedy = "pass --platform" if parsed.port is None else "replace --port with --platform"
        yield PORT, f"{PORT} is set but ignored: {remedy} to listen on it"
    url = os.environ.get(DATABASE_URL, "").strip()
    if url and database is None:
        yield (
            DATABASE_URL,
            (
                f"{DATABASE_URL} is set but ignored, so data is stored on the local disk: pass "
                "--platform to store it in that database"
            ),
        )
    elif url and database is not None and url != database.secret:
        yield DATABASE_URL, f"{DATABASE_URL} is set but ignored: data is stored in {database}"
