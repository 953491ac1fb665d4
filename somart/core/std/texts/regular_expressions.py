"""Regular expressions on RE2, which does not backtrack, so no input makes a search exponential."""

import re
from collections.abc import Iterator
from functools import lru_cache
from time import thread_time
from typing import Any

lazy import re2  # type: ignore[import-untyped]

from ...base import limits
from ...base.lazy_pattern import lazy_pattern
from ...errors import invalid_value, type_error
from ...txn import preempt
from ...values.string_format import excerpt
from ...values.value_types import Value

_REFERENCE = lazy_pattern(r"\$(?:\$|\{(\w+)\}|(\w+))")
_UNSUPPORTED = lazy_pattern(r"\(\?<?[=!]|\\[1-9]")


@lru_cache(maxsize=limits.REGEX_CACHED)
def _compiled(pattern: str) -> tuple[Any, int, bool]:
    """Return a regular expression, the size of its program, and whether it matches "".

    Raises `re.error` if the pattern is invalid.
    """
    options = re2.Options()
    options.log_errors = False
    try:
        regex = re2.compile(pattern.encode(), options)
    except re2.error as error:
        raise re.error(error.args[0].decode(errors="replace")) from None
    return regex, regex.programsize, regex.search(b"") is not None


class _Search:
    """A pattern and a subject. Both are UTF-8, whose offsets RE2 need not convert."""

    def __init__(self, name: str, subject: Value, pattern: Value) -> None:
        self._name = name
        for value in (subject, pattern):
            if type(value) is not str:
                raise invalid_value(f"{name} expects a String, got {excerpt(value)}")
        if len(pattern) > limits.REGEX_PATTERN_CHARS:
            most = limits.REGEX_PATTERN_CHARS
            raise invalid_value(f"{name}: the pattern has more than {most:,} characters")
        try:
            self.subject = subject.encode()
            self.regex, size, self._matches_empty = _compiled(pattern)
        except UnicodeEncodeError:
            raise invalid_value(f"{name}: the String is not valid Unicode") from None
        except re.error as error:
            reason = error.msg
            if _UNSUPPORTED.search(pattern):
                reason += " (lookaround and backreferences are not supported)"
            message = f"{name}: invalid pattern {excerpt(pattern)}: {reason}"
            raise invalid_value(message, pattern) from None
        self._steps = size * len(self.subject)
        if self._steps > limits.REGEX_STEPS:
            most = limits.REGEX_STEPS // size
            raise invalid_value(f"{name}: this pattern can search at most {most:,} bytes")

    def matches(self) -> Iterator[Any]:
        """Yield the matches that do not overlap."""
        if not (self.subject or self._matches_empty):  # such as a search field that was left out
            return
        # Each search is linear, but may read to the end of the subject, so all are quadratic.
        subject, position = self.subject, 0
        is_timed = self._steps * len(subject) > limits.REGEX_STEPS  # the clock is a system call
        deadline = thread_time() + limits.REGEX_SECONDS if is_timed else 0
        while position <= len(subject) and (found := self.regex.search(subject, position)):
            yield found
            if preempt.due:
                paused_at = thread_time()
                preempt.poll()
                deadline += thread_time() - paused_at  # others have used this thread meanwhile
            start, position = found.span()
            if start == position:  # after an empty match, go on at the next character
                position += 1
                while position < len(subject) and subject[position] & 0xC0 == 0x80:
                    position += 1
            if is_timed and thread_time() > deadline:
                raise invalid_value(
                    f"{self._name}: finding all matches takes more than {limits.REGEX_SECONDS} s;"
                    " search a shorter String"
                )

    def split(self) -> Iterator[tuple[str, Any]]:
        """Yield each match with the String before it, and then the rest with None."""
        end = 0
        for found in self.matches():
            yield _decoded(self.subject[end : found.start()]), found
            end = found.end()
        yield _decoded(self.subject[end:]), None


def _decoded(part: bytes) -> str:
    return part.decode(errors="replace")  # `\C` matches a part of a character


def regex_test(subject: Value, pattern: Value, *_: Value) -> bool:
    search = _Search("regex_test", subject, pattern)
    return search.regex.search(search.subject) is not None


def regex_match(subject: Value, pattern: Value, *_: Value) -> int:
    """Return 1 if the pattern matches anywhere, and otherwise 0."""
    search = _Search("regex_match", subject, pattern)
    return int(search.regex.search(search.subject) is not None)


def regex_count(subject: Value, pattern: Value, *_: Value) -> int:
    return sum(1 for _ in _Search("regex_count", subject, pattern).matches())


def regex_find(subject: Value, pattern: Value, *_: Value) -> Value:
    """Return the first match followed by its groups, or `()` if there is none."""
    found = next(_Search("regex_find", subject, pattern).matches(), None)
    if found is None:
        return None
    return [None if part is None else _decoded(part) for part in (found[0], *found.groups())]


def regex_find_all(subject: Value, pattern: Value, *_: Value) -> list[Value]:
    return [_decoded(found[0]) for found in _Search("regex_find_all", subject, pattern).matches()]


def regex_split(subject: Value, pattern: Value, *_: Value) -> list[Value]:
    return [before for before, _ in _Search("regex_split", subject, pattern).split()]


def regex_replace(subject: Value, pattern: Value, new: Value, *_: Value) -> str:
    """Replace all matches. In `new`, `$1` and `${name}` refer to groups, and `$$` gives `$`."""
    search = _Search("regex_replace", subject, pattern)
    if type(new) is not str:
        raise invalid_value(f"regex_replace expects a String, got {excerpt(new)}")
    template, parts = list(_template(new, search.regex)), []
    for before, found in search.split():
        parts.append(before)
        if found is not None:
            parts += [p if isinstance(p, str) else _decoded(found[p] or b"") for p in template]
    return "".join(parts)


def _template(new: str, regex: Any) -> Iterator[str | int]:
    """Yield the literal parts of a replacement, and the numbers of the groups that it refers to."""
    groups = {str(number): number for number in range(regex.groups + 1)}
    groups |= {name.decode(): number for name, number in regex.groupindex.items()}
    end = 0
    for reference in _REFERENCE.finditer(new):
        yield new[end : reference.start()]
        name, end = reference[1] or reference[2], reference.end()
        if name is not None and name not in groups:
            raise type_error(f"regex_replace: the pattern has no group {name}; write $$ for a $")
        yield "$" if name is None else groups[name]
    yield new[end:]
