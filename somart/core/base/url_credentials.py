"""Remove credentials from a URL before it is shown in an error or a log."""

import re

from .lazy_pattern import lazy_pattern
from .log_escaping import HIDDEN
from .secret_text import is_secret_name, without_settings

_SCHEME = lazy_pattern(r"[a-z][a-z0-9+.-]*+://", re.IGNORECASE)
_HOST_AND_PORT = lazy_pattern(r"(?:\[[^\]]*+\]|[^:]*+)(?::[0-9]{0,5})?")
_PARAMETER = lazy_pattern(r"(?<=[?&])([^?&#=]*+)=[^&#]*+")
_SIGNATURE = lazy_pattern("signature|^(?:key|sig|auth)$", re.IGNORECASE)
_PATH = lazy_pattern(r"^([^/?#]*+//[^/?#]*+)([^?#]*+)")
_SECRET_SEGMENTS = lazy_pattern(
    r"(?<=hook/).+|(?<=hooks/).+|(?<=/)(?=[^/0-9A-Z]*+[0-9A-Z])[^/]{20,}+"
)
"""What follows `/webhooks/`, and long segments with a digit or capital: usually random tokens."""
_URL_IN_TEXT = lazy_pattern(r"""\b(https?|wss?)://([^\s/?#"]*+)([/?#][^\s"]*[^\s":,.)])?""")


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
    """Return the URL without userinfo, secret query parameters and tokens in its path."""
    url = without_secret_parameters(without_userinfo(without_settings(url)))
    return _PATH.sub(lambda found: found[1] + _SECRET_SEGMENTS.sub(HIDDEN, found[2]), url)


def without_secret_parameters(url: str, mask: str = HIDDEN) -> str:
    """Return a URL or a request target without the values of secret query parameters."""

    def hide_secret(parameter: re.Match[str]) -> str:
        is_secret = is_secret_name(parameter[1]) or _SIGNATURE.search(parameter[1])
        return f"{parameter[1]}={mask}" if is_secret else parameter[0]

    return _PARAMETER.sub(hide_secret, url) if "?" in url else url


def without_url_paths(message: str) -> str:
    """Return a message with each URL reduced to its origin, since any path may be a secret."""

    def origin(url: re.Match[str]) -> str:
        return f"{url[1]}://{url[2].rpartition('@')[2]}{f'/{HIDDEN}' if url[3] else ''}"

    return _URL_IN_TEXT.sub(origin, message)
