"""The builtins that translate texts, and that choose a language (design/web-pages.md)."""

from collections.abc import Mapping
from decimal import Decimal
from typing import Any

from ...base.lazy_pattern import lazy_pattern
from ...base.pacing import walked
from ...errors import invalid_value, type_error
from ...model.catalogues import FRACTION, Template, accepted_languages, fallbacks, filled
from ...ops import text
from ...validation.codecs import current_codecs
from ...values import Value
from .display import shown
from .page_locale import catalogues_for, language_in, matched_translation, translation

_Values = Mapping[str, tuple[str, Value, Value]]
"""The declared type, the currency and the value of each placeholder."""
_LONGEST_HEADER = 1000
_NEUTRAL_NUMBER = lazy_pattern(r"-?[0-9]+(\.[0-9]+)?")


def translate(english: Value, *rest: Value) -> Value:
    """Evaluate `translate` for texts that are no literals. Raises SomaError."""
    if type(english) is not str or len(rest) in (0, 2):
        raise type_error("translate(text, locale) takes a String and a language or a Map")
    if rest[1:]:
        plural, count, locale, *_ = rest
        return _counted(english, text(plural), count, locale)
    (locale,) = rest
    if not locale:
        return english
    known = translation(english, locale) or _typed_message(english, locale)
    return known or matched_translation(english, locale) or english


def _typed_message(message: str, locale: Value) -> str | None:
    """Translate a message of the program, with its amounts and times in the locale's notation.

    If a string may already contain localized numbers, `ui` passes a language instead of a locale.
    """
    if type(locale) is not dict or language_in(locale) is None:
        return None
    for template, formats in current_codecs().types.typed_messages:
        if (values := _typed_values(template, formats, message)) is not None:
            for name, (declared, currency) in formats.items():
                values[name] = _in_notation(values[name], declared, currency, locale)
            return filled(translation(template.text, locale) or template.text, values)
    return None


def _typed_values(
    template: Template, formats: Mapping[str, Any], message: str
) -> dict[str, str] | None:
    """Return the values of a template in a message, split so that its numbers are numbers."""
    numbers = [name for name, (declared, _) in formats.items() if not declared.startswith("Date")]
    splits = (template.values_in(message, from_end) for from_end in (False, True))
    has_words = any(map(str.isalpha, "".join(template.parts)))
    if has_words:
        for values in splits:
            if values and all(_NEUTRAL_NUMBER.fullmatch(values[name]) for name in numbers):
                return values
    return template.values_in(message) if template.is_sentence else None


def _in_notation(value: str, declared: str, currency: Value, locale: Value) -> str:
    if declared.startswith("Date"):
        return text(shown(declared, currency, value, locale, names_zone=True))
    if not _NEUTRAL_NUMBER.fullmatch(value) or (declared == FRACTION and "." not in value):
        return value
    return text(shown(declared, currency, Decimal(value), locale, names_zone=True))


def typed_translate(values: _Values, template: str, *rest: Value) -> Value:
    """Evaluate `translate` for a literal, whose interpolations have become placeholders."""
    locale = rest[-1]
    if rest[1:]:
        translated = _counted(template, rest[0], rest[1], locale)
    else:
        translated = translation(template, locale) or template
    if language_in(locale) is None:
        return filled(translated, {name: text(value[-1]) for name, value in values.items()})
    texts = {name: text(shown(*value, locale, names_zone=True)) for name, value in values.items()}
    return filled(translated, texts)


def _counted(singular: str, plural: str, count: Value, locale: Value) -> str:
    if type(count) is not int:
        raise type_error("translate(text, plural, count, locale) takes an Int as its count")
    forms = (catalogue.form_for(singular, count) for catalogue in catalogues_for(locale))
    english = singular if abs(count) == 1 else plural
    return next(filter(None, forms), None) or translation(english, locale) or english


def preferred_language(header: Value, offered: Value, *_: Value) -> Value:
    """Return the one of the `offered` languages that suits an `Accept-Language` best."""
    if type(offered) is not list or not offered:
        raise invalid_value("preferred_language(header, offered) needs at least one language")
    forms = [(language, fallbacks(text(language))) for language in walked(offered)]
    for accepted in accepted_languages(text(header or "")[:_LONGEST_HEADER]):
        for tag in fallbacks(accepted):
            fitting = [(len(tags), language) for language, tags in forms if tag in tags]
            if fitting:
                return min(fitting, key=lambda pair: pair[0])[1]
    return offered[0]
