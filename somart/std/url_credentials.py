"""Remove credentials from a URL before it is shown in an error or a log."""

from __future__ import annotations

import re

from ..base.log_escaping import HIDDEN, SECRET

_SCHEME = re.compile(r"[a-z][a-z0-9+.-]*+://", re.IGNORECASE)
_HOST_AND_PORT = re.compile(r"(?:\[[^\]]*+\]|[^:]*+)(?::[0-9]{0,5})?")
_PARAMETER = re.compile(r"(?<=[?&])([^?&#=]*+)=[^&#]*+")
_SECRET_NAME = re.compile(rf"{SECRET}|api-key|signature|^(?:key|sig|auth)$", re.IGNORECASE)


def without_userinfo(url: str) -> str:
    """Return the URL without `user:password@`, also if the password makes it malformed."""
    scheme = _SCHEME.match(url)
    start = scheme.end() if scheme else 0
    rest = url[start:]
    authority = re.split("[/?#]", rest, maxsplit=1)[0]
    well_formed = _HOST_AND_PORT.fullmatch(authority.rpartition("@")[2]) is not None
    end = (authority if well_formed else rest).rfind("@") + 1
    return url[:start] + rest[end:]


def redacted(url: str) -> str:
    """Return the URL without its userinfo and without the values of secret query parameters."""
    return _PARAMETER.sub(_hide_secret, without_userinfo(url))


def _hide_secret(parameter: re.Match[str]) -> str:
    return f"{parameter[1]}={HIDDEN}" if _SECRET_NAME.search(parameter[1]) else parameter[0]
