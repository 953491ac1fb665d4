"""Integrity check of a built package against its certificate.

`certificate.json` lists the digests of the program's modules and sources, and ends with a seal,
which is the digest of the rest of the certificate. This distinguishes a hand-edited or partly
copied package from a verified one. It is not a signature: a forger can compute a new seal.
"""

import hashlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

CERTIFICATE = "certificate.json"


def digest(content: bytes) -> str:
    """Return the SHA-256 of `content` in hexadecimal."""
    return hashlib.sha256(content).hexdigest()


def seal(data: Mapping[str, Any]) -> str:
    """Return the digest of a certificate without its seal, independent of key order and layout."""
    rest = {key: value for key, value in data.items() if key != "seal"}
    return digest(json.dumps(rest, sort_keys=True, separators=(",", ":")).encode("ascii"))


def seal_certificate(data: Mapping[str, Any], files: Mapping[str, bytes]) -> dict[str, Any]:
    """Return the certificate with the digests of `files` (keyed by package path) and a seal."""
    listed = {path: digest(content) for path, content in sorted(files.items())}
    whole: dict[str, Any] = {**data, "files": listed}
    whole["seal"] = seal(json.loads(json.dumps(whole)))  # seal the data as it will be read back
    return whole


def mismatch(folder: Path) -> str | None:
    """Return a message describing how a package differs from its certificate, or None if it
    matches.

    Only the files that the certificate lists are checked, which excludes the vendored runtime.
    """
    try:
        data = json.loads((folder / CERTIFICATE).read_bytes())
        listed = {str(path): str(known) for path, known in data["files"].items()}
        given = data["seal"]
    except FileNotFoundError:
        return f"{CERTIFICATE} is missing"
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return f"{CERTIFICATE} cannot be read"
    if given != seal(data):
        return f"{CERTIFICATE} was changed after the build"
    for path, known in listed.items():
        try:
            content = (folder / path).read_bytes()
        except OSError:
            return f"{path} is missing, and {CERTIFICATE} lists it"
        if digest(content) != known:
            return f"{path} does not match {CERTIFICATE}"
    return None
