"""The names of the options of outgoing requests. The compiler and the client both use this."""

STREAM_OPTIONS = ("on_line", "on_event")
REQUEST_OPTIONS = (
    "headers",
    "query",
    "json",
    "form",
    "files",
    "body",
    "timeout",
    "redirects",
    "max_bytes",
    "file",
    "as_file",
    "untrusted",
    *STREAM_OPTIONS,
)

OUTCOME_FIELDS = ("status", "error")
"""The fields of a response that show whether its request has failed."""
