"""The translations of English texts into one language (design/web-pages.md).

A *template* is a text with placeholders, such as `Only {count} are left.`
"""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, lru_cache
lazy from gettext import c2py

from ..base.lazy_pattern import lazy_pattern

_PLACEHOLDER = lazy_pattern(r"\{\{|\}\}|\{(\w+)\}")
_SENTENCE_WORDS = 3
_LONGEST_TAG = 35
_ACCEPTED = lazy_pattern(r"([a-z]{1,8}(?:-[a-z0-9]{1,8})*)(?:\s*;\s*q=([01](?:\.\d*)?))?", re.I)


class Catalogue:
    """`messages` has the forms of each translation, and gettext's `plural` rule selects one."""

    def __init__(self, messages: Mapping[str, Sequence[str]], plural: str) -> None:
        self.messages = messages
        self._plural = plural

    def form_for(self, text: str, count: int) -> str | None:
        """Return the singular or one of the plurals of a text's translation."""
        if (forms := self.messages.get(text)) is None:
            return None
        return forms[min(self._form_number(abs(count)), len(forms) - 1)]

    def matched(self, text: str) -> str | None:
        """Translate a sentence whose placeholders have been filled already."""
        for template in self._sentences:
            if (values := template.values_in(text)) is not None:
                return filled(self.messages[template.text][0], values)
        return None

    @cached_property
    def _form_number(self) -> Callable[[int], int]:
        return c2py(self._plural)

    @cached_property
    def _sentences(self) -> list[Template]:
        """A shorter template, such as `Page {page}`, would also match the label "Page count"."""
        return [template for template in templates_among(self.messages) if template.is_sentence]


FRACTION = "Fraction"
"""The type of a placeholder that several messages fill with different kinds of numbers."""


class Template:
    """A text with placeholders. The `names` stand between its fixed `parts`."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.names = placeholders(text)
        self.parts = filled(text, dict.fromkeys(self.names, "\0")).split("\0")

    @cached_property
    def is_sentence(self) -> bool:
        words = re.findall(r"\w+", " ".join(self.parts))
        return len(words) >= (1 if self.text.endswith((".", "!", "?")) else _SENTENCE_WORDS)

    def values_in(self, text: str, from_end: bool = False) -> dict[str, str] | None:
        """Return the values with which this template gives a string, if there are any.

        The last value is as long as possible, or `from_end` the first.
        """
        first, *middle, last = self.parts
        if not (text.startswith(first) and text.endswith(last)):
            return None
        rest, values = text[len(first) : len(text) - len(last)], []
        for part in reversed(middle) if from_end else middle:
            if not part or part not in rest:
                return None
            if from_end:
                rest, _, value = rest.rpartition(part)
            else:
                value, _, rest = rest.partition(part)
            values.append(value)
        values = [rest, *reversed(values)] if from_end else [*values, rest]
        return dict(zip(self.names, values, strict=True)) if rest else None


def templates_among(texts: Mapping[str, object]) -> list[Template]:
    """Return the keys that have placeholders, the most specific one first."""
    templates = (Template(text) for text in texts if "{" in text)
    return sorted((x for x in templates if x.names), key=lambda x: -len("".join(x.parts)))


def placeholders(template: str) -> list[str]:
    return [name for name in _PLACEHOLDER.findall(template) if name]


def filled(template: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders of a template. A single value fills a placeholder of any name."""

    def replacement(match: re.Match[str]) -> str:
        if match[1] is None:
            return match[0][0]
        return next(iter(values.values())) if len(values) == 1 else values.get(match[1], match[0])

    return _PLACEHOLDER.sub(replacement, template)


@lru_cache(maxsize=256)
def fallbacks(language: str) -> tuple[str, ...]:
    """Return a language tag in lower case, and then its shorter forms: `de-ch` and `de`."""
    subtags = language[:_LONGEST_TAG].strip().lower().replace("_", "-").split("-")
    return tuple("-".join(subtags[:end]) for end in range(len(subtags), 0, -1))


def accepted_languages(header: str) -> list[str]:
    """Return the languages of an `Accept-Language`, the preferred one first (RFC 9110, 12.5.4)."""
    matches = (_ACCEPTED.fullmatch(entry.strip()) for entry in header.split(","))
    weights = {match[1]: float(match[2] or 1) for match in matches if match}
    accepted = [language for language, weight in weights.items() if weight > 0]
    return sorted(accepted, key=lambda language: -weights[language])
