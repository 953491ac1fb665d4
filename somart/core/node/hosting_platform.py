"""`--platform`: the port and database of a hosting platform, from `PORT` and `DATABASE_URL`.

Without the option a node never uses them, because they may belong to another program.
"""

import os
import re
from argparse import ArgumentParser, Namespace

from ..base.log_escaping import printable
from ..protocols.wire.cluster_options import MAX_PORT
from .store_choice import PLATFORM_VARIABLE

PORT = "PORT"
ALL_INTERFACES = "0.0.0.0"


def add_platform_argument(parser: ArgumentParser) -> None:
    """Add `--platform` to `parser`."""
    parser.add_argument(
        "--platform",
        action="store_true",
        help=f"on a hosting platform: listen on all interfaces at ${PORT}, and store the data in "
        f"${PLATFORM_VARIABLE}; other options take precedence",
    )


def apply_platform(parser: ArgumentParser, parsed: Namespace) -> None:
    """Fill in the address that `--platform` implies. Exits with status 2 on a usage error."""
    if not parsed.platform:
        return
    if parsed.host is None:
        parsed.host = ALL_INTERFACES
    if parsed.port is None:
        parsed.port = _port(parser)


def _port(parser: ArgumentParser) -> int:
    word = os.environ.get(PORT, "").strip()
    if not word:
        parser.error(f"--platform needs the variable {PORT}: set it, or pass --port")
    if not re.fullmatch("[0-9]{1,5}", word) or not 1 <= int(word) <= MAX_PORT:
        parser.error(f"{PORT}: '{printable(word)}' is not a port from 1 to {MAX_PORT}")
    return int(word)


def ignored_port_warning(parsed: Namespace) -> str:
    """Return a warning if a platform's port is set in vain, or ""."""
    port = os.environ.get(PORT, "").strip()
    if parsed.platform or port in ("", str(parsed.port)):
        return ""
    remedy = "pass --platform" if parsed.port is None else "replace --port with --platform"
    return f"{PORT} is set but ignored: {remedy} to listen on it"
