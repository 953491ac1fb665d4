"""The `locale` argument of the builtins for pages: a language tag, or a Map such as a `Frame`."""

from collections.abc import Iterator, Mapping
from datetime import UTC, tzinfo
from functools import lru_cache

from ... import parts
from ...errors import invalid_value
from ...model.catalogues import Catalogue, fallbacks, filled, templates_among
from ...model.time_zones import UnknownZone, zone_of
from ...ops import text
from ...validation.codecs import current_codecs
from ...values import Value


def language_in(locale: Value) -> str | None:
    language = locale.get("language") if type(locale) is dict else locale
    if not language:
        return None
    return language if type(language) is str else text(language)


def words_in(locale: Value) -> Mapping[str, str]:
    words = locale.get("words") if type(locale) is dict else None
    return words if type(words) is dict else {}


def zone_in(locale: Value) -> tzinfo:
    """Raises SomaError for an unknown zone."""
    name = locale.get("zone") if type(locale) is dict else None
    return UTC if name is None else known_zone(text(name))


@lru_cache(maxsize=64)
def known_zone(name: str) -> tzinfo:
    """Return the zone with a name. Raises SomaError."""
    try:
        return zone_of(name)
    except UnknownZone as unknown:
        raise invalid_value(str(unknown)) from None


def catalogues_for(locale: Value) -> Iterator[Catalogue]:
    """Yield the program's catalogues, the most specific one first, and then Soma's own."""
    if (language := language_in(locale)) is None:
        return
    tags, catalogues = fallbacks(language), current_codecs().types.catalogues
    for tag in tags:
        if tag in catalogues:
            yield catalogues[tag]
    if own := parts.load("locales").own_catalogue(tags[-1]):
        yield own


def translation(english: str, locale: Value) -> str | None:
    """Return the entry that a locale has for exactly this text."""
    if (word := words_in(locale).get(english)) is not None:
        return text(word)
    for catalogue in catalogues_for(locale):
        if forms := catalogue.messages.get(english):
            return forms[0]
    return None


def matched_translation(message: str, locale: Value) -> str | None:
    """Translate a message by the template that it was made from."""
    words = words_in(locale)
    for template in templates_among(words):
        if (values := template.values_in(message)) is not None:
            return filled(text(words[template.text]), values)
    return next(filter(None, (x.matched(message) for x in catalogues_for(locale))), None)
