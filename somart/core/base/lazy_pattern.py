"""Regular expressions that are compiled on first use, since a process uses few of them."""

import re
from typing import Any, AnyStr, cast


class _LazyPattern:
    """Stands for a compiled pattern, and keeps each method of it that has been looked up."""

    def __init__(self, source: str | bytes, flags: int) -> None:
        self._source, self._flags = source, flags

    def __getattr__(self, name: str) -> Any:
        member = getattr(re.compile(self._source, self._flags), name)
        setattr(self, name, member)
        return member


def lazy_pattern[AnyStr: (bytes, str)](source: AnyStr, flags: int = 0) -> re.Pattern[AnyStr]:
    """Return a pattern for a module's constant. Call its methods: `re`'s functions reject it."""
    return cast("re.Pattern[AnyStr]", _LazyPattern(source, flags))
