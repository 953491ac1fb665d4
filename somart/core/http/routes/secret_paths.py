"""Hides the path parameters that have a secret's name from logs and traces."""

import re
from collections.abc import Iterable, Iterator

from ...base.log_escaping import HIDDEN
from ...base.secret_text import is_secret_name
from ...model.path_template import REMAINDER, VARIABLE
from ...model.program_spec import HandlerInfo


class SecretPaths:
    """With the route `/links/{token}`, the path `/links/abc` is shown as `/links/…`."""

    def __init__(self, handlers: Iterable[HandlerInfo]) -> None:
        templates = [_template(info) for info in handlers]
        self._secrets = {path: masks for path in templates if (masks := [*_secret_segments(path)])}
        self._routes = {path: re.compile(_pattern(path)) for path in templates if self._secrets}

    def shown(self, path: str) -> str:
        """Return a path without its secrets. One that fits no route may be a mistyped link."""
        if not self._secrets or path in self._routes or path.startswith("/__soma/"):
            return path
        matching = [route for route, pattern in self._routes.items() if pattern.fullmatch(path)]
        for route in matching or self._secrets:
            for segment in self._secrets.get(route, ()):
                path = segment.sub(rf"\1{HIDDEN}", path)
        return path


def _template(info: HandlerInfo) -> str:
    """Return a handler's route, or else the path with which it is called by name."""
    if info.route is not None:
        return info.route.path
    return "/".join(["", info.name, *(f"{{{name}}}" for name in info.params)])


def _pattern(template: str) -> str:
    return "/".join(
        ".+" if REMAINDER in segment else "[^/]+" if "{" in segment else re.escape(segment)
        for segment in template.split("/")
    )


def _secret_segments(template: str) -> Iterator[re.Pattern[str]]:
    """Yield a pattern for each secret segment. Its group is the path before the segment."""
    segments = template.split("/")
    for at, segment in enumerate(segments):
        if any(map(is_secret_name, VARIABLE.findall(segment))):
            yield re.compile(f"^({_pattern('/'.join(segments[:at]))}/){_pattern(segment)}")
