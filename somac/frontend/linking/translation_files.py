"""Reads the gettext catalogues of a program, such as `locale/de.po`."""

import re
from collections.abc import Iterator
from pathlib import Path

lazy from babel.messages import Catalog, Message
lazy from babel.messages.pofile import PoFileError

from somart.core.base.source_digests import CATALOGUE_SUFFIX
lazy from somart.core.model.catalogues import Catalogue, fallbacks, placeholders
lazy from somart.locales.catalogue_files import finished, forms_of, parsed, texts_of

from ..diagnostics import Diagnostic, Severity
from ..program import TranslationFile
from ..source import Source, Span

FOLDER = "locale"
CODE = "E654"


def catalogue_paths(project: Path) -> list[Path]:
    """Return the catalogues of the program in a folder, sorted by name."""
    paths = (project / FOLDER).glob(f"[!.]*{CATALOGUE_SUFFIX}")
    return sorted(filter(Path.is_file, paths))


def read_catalogue(source: Source) -> tuple[TranslationFile | None, list[Diagnostic]]:
    """Return the finished translations of a file, and its errors."""
    try:
        catalog = parsed(source.text)
        plural = catalog.plural_expr
        Catalogue({"": [""]}, plural).form_for("", 1)
    except PoFileError as error:
        problem = re.sub(r" on \d+$", "", str(error))
        fix = 'an entry is a line `msgid "Text"`, and then a line `msgstr "Translation"`'
        return None, [_error(source, error.lineno + 1, f"invalid catalogue: {problem}", fix)]
    except (ValueError, LookupError, ArithmeticError) as error:
        fix = "correct it, or copy the header of a catalogue that `soma words` has made"
        return None, [_error(source, 1, f"invalid header of a catalogue: {error}", fix)]
    messages = {texts_of(message)[0]: forms_of(message) for message in finished(catalog)}
    entries = frozenset(texts_of(message)[0] for message in catalog)
    tag = fallbacks(Path(source.path).stem)[0]
    errors = [*_malformed_lines(source), *_unknown_placeholders(source, catalog)]
    return TranslationFile(source, tag, messages, plural, entries), errors


def _malformed_lines(source: Source) -> Iterator[Diagnostic]:
    """Babel drops the first and the last character of a string without testing them."""
    for number, line in enumerate(source.text.split("\n"), 1):
        if not re.fullmatch(r'\s*(#.*|(msg\w+(\[\d+\])?\s*)?"([^"\\]|\\.)*+")?\s*', line):
            fix = 'put it between straight quotes, and write `\\"` for a quote inside it'
            yield _error(source, number, "invalid string in a catalogue", fix)


def _unknown_placeholders(source: Source, catalog: Catalog) -> Iterator[Diagnostic]:
    for message in finished(catalog):
        known = _placeholders_in(texts_of(message))
        if known and (unknown := _placeholders_in(forms_of(message)) - known):
            listed = ", ".join(f"{{{name}}}" for name in sorted(known))
            problem = f"the translation has the unknown placeholder {{{min(unknown)}}}"
            yield _error(source, _line_of(message), problem, f"keep the names of {listed}")


def _placeholders_in(texts: list[str]) -> set[str]:
    return {*placeholders(text) for text in texts}


def _line_of(message: Message) -> int:
    return message.lineno or 1


def _error(source: Source, line: int, message: str, fix: str) -> Diagnostic:
    lines = source.text.split("\n")[:line]
    end = len("\n".join(lines))
    span = Span(source, end - len(lines[-1]), end)
    return Diagnostic(CODE, Severity.ERROR, message, span, fix=fix)
