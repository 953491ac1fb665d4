"""Decides what a `Content-Type` means, and which one a file has."""

from functools import lru_cache

_TEXTS = {"txt": "plain", "html": "html", "csv": "csv", "md": "markdown", "vtt": "vtt"}
_TYPES = {
    **{name: f"text/{kind}; charset=utf-8" for name, kind in _TEXTS.items()},
    "css": "text/css",
    "js": "text/javascript",
    "mjs": "text/javascript",
    "json": "application/json",
    "map": "application/json",
    "webmanifest": "application/manifest+json",
    "xml": "application/xml",
    "pdf": "application/pdf",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
    "wasm": "application/wasm",
    "zip": "application/zip",
    "png": "image/png",
    "jpg": "image/jpeg",
    "jpeg": "image/jpeg",
    "gif": "image/gif",
    "webp": "image/webp",
    "avif": "image/avif",
    "svg": "image/svg+xml",
    "ico": "image/x-icon",
    "woff": "font/woff",
    "woff2": "font/woff2",
    "ttf": "font/ttf",
    "otf": "font/otf",
    "mp4": "video/mp4",
    "webm": "video/webm",
    "mp3": "audio/mpeg",
    "ogg": "audio/ogg",
    "wav": "audio/wav",
}
"""Content types by extension. The operating system's table is not used, because it varies."""
UNKNOWN_TYPE = "application/octet-stream"


def content_type_of(name: str) -> str:
    """Return the content type for a file name's extension."""
    return _TYPES.get(name.rpartition(".")[2].lower(), UNKNOWN_TYPE)


def media_type_of(name: str) -> str:
    """Return the type for a file name, without a charset, since the content is unknown."""
    return essence(content_type_of(name)) if "." in name else UNKNOWN_TYPE


@lru_cache(32)
def essence(content_type: str) -> str:
    """Return a media type in lowercase, without parameters."""
    return content_type.partition(";")[0].strip().lower()


def is_json(content_type: str) -> bool:
    """Return whether a body is one JSON value, which JSON Lines are not."""
    media = essence(content_type)
    return media == "application/json" or media.endswith("+json")


def is_accepted(kinds: str, name: str, content_type: str) -> bool:
    """Return whether a file is of one of the `kinds`, which are written as `image/*, .pdf`.

    Its extension counts too, since Windows declares a CSV file as a spreadsheet.
    """
    types = (essence(content_type), media_type_of(name))
    has = {*types, *(f"{media.partition('/')[0]}/*" for media in types)}
    return any(
        name.lower().endswith(kind) if kind.startswith(".") else kind in has
        for kind in map(str.strip, kinds.lower().split(","))
    )


def accepted_example(kinds: str) -> dict[str, str]:
    """Return the name and the type of a file that `is_accepted`."""
    first = kinds.partition(",")[0].strip()
    if first.startswith("."):
        return {"name": f"a{first}", "content_type": media_type_of(first)}
    return {"name": "a", "content_type": first.replace("*", "example")}
