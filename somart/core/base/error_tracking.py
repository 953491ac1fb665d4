"""The loggers through which error trackers learn of failures (reference/telemetry.md).

A node writes its own log besides, so these print nothing unless the program sets up `logging`.
"""

import logging
import re
import sys
from functools import cache
from importlib import import_module
from typing import Any

from .secret_text import mask_text
from .url_credentials import without_url_paths

FAILURES = logging.getLogger("soma.failures")
"""Receives the failures of the program: those of requests, jobs, timers and runs."""
NODE = logging.getLogger("soma.node")
"""Receives the errors of the node itself, such as those of its storage."""

_SENTRY = "sentry_sdk"
_URL_FIELD = re.compile("url|query|fragment|path")


def guard_sentry_events() -> None:
    """Keep Sentry's SDK, if the program has loaded it, from sending secrets that it has collected.

    By itself it records the URL of each outgoing request, and the command line.
    """
    if _SENTRY in sys.modules:
        _add_sentry_filter()


@cache
def _add_sentry_filter() -> None:
    import_module(f"{_SENTRY}.scope").add_global_event_processor(_without_secrets)


def _without_secrets(event: dict[str, Any], _hint: object) -> dict[str, Any]:
    event.get("extra", {}).pop("sys.argv", None)  # It may have the database's password.
    for breadcrumb in event.get("breadcrumbs", {}).get("values", ()):
        if breadcrumb.get("type") == "http":
            data = breadcrumb.get("data", {})
            url = str(data.get("url") or data.get("url.full") or "")
            others = {name: value for name, value in data.items() if not _URL_FIELD.search(name)}
            breadcrumb["data"] = {**others, "url": mask_text(without_url_paths(url))}
        if message := breadcrumb.get("message"):
            breadcrumb["message"] = mask_text(without_url_paths(message))
    return event


class _SentryEvents(logging.Handler):
    """Makes events of the records if the program has started Sentry's SDK, and that would not.

    Since version 3, the SDK ignores `logging` unless it is configured with an `event_level`.
    """

    def emit(self, record: logging.LogRecord) -> None:
        sdk = sys.modules.get(_SENTRY)
        try:
            guard_sentry_events()
            if sdk is None or int(sdk.VERSION.partition(".")[0]) < 3:
                return
            integration = sdk.get_client().get_integration("logging")
            if getattr(integration, "_event_handler", None) is None:
                import_module(f"{_SENTRY}.integrations.logging").EventHandler().handle(record)
        except Exception:  # A tracker must not fail the call that it is told about.
            self.handleError(record)


# With a handler, `logging` also does not fall back to printing the records.
FAILURES.addHandler(_SentryEvents())
NODE.addHandler(_SentryEvents())
