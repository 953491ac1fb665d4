"""Reads gettext's `.po` files: those of a program, and those with Soma's own sentences."""

from collections.abc import Iterator
from functools import cache
from io import StringIO
from pathlib import Path

from babel.messages import Catalog, Message
from babel.messages.pofile import read_po

from ..core.model.catalogues import Catalogue

_OWN_FILES = {file.stem: file for file in sorted(Path(__file__).with_name("words").glob("*.po"))}


def parsed(text: str) -> Catalog:
    """Parse a file. Raises PoFileError, and ValueError for a wrong header."""
    return read_po(StringIO(text), abort_invalid=True, ignore_obsolete=True)


def texts_of(message: Message) -> list[str]:
    """Return the English text of an entry, and then its plural if it has one."""
    return [message.id] if isinstance(message.id, str) else list(message.id)


def forms_of(message: Message) -> list[str]:
    """Return the singular and the plurals of a translation."""
    return [message.string] if isinstance(message.string, str) else list(message.string or ())


def finished(catalog: Catalog) -> Iterator[Message]:
    """Yield the entries that have all their forms, and that no translator has marked as fuzzy."""
    for message in catalog:
        if message.id and not message.fuzzy and forms_of(message) and all(forms_of(message)):
            yield message


def own_catalogue(tag: str) -> Catalogue | None:
    """Return the translations of Soma's own sentences, if it has them for a language."""
    return _own_catalogue(tag) if tag in _OWN_FILES else None


def own_texts() -> list[str]:
    """Return Soma's own sentences in English."""
    return list(_own_catalogue(next(iter(_OWN_FILES))).messages)


@cache
def _own_catalogue(tag: str) -> Catalogue:
    catalog = parsed(_OWN_FILES[tag].read_text("utf-8"))
    messages = {texts_of(message)[0]: forms_of(message) for message in finished(catalog)}
    return Catalogue(messages, catalog.plural_expr)
