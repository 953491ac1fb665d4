"""`soma words`: adds a program's texts to its gettext catalogues."""

import os
from collections.abc import Sequence
from functools import partial
from io import BytesIO
from pathlib import Path

from babel import Locale, UnknownLocaleError
from babel.messages import Catalog
from babel.messages.pofile import write_po

from somart.core.base.source_digests import CATALOGUE_SUFFIX
from somart.core.model.catalogues import fallbacks, placeholders

from ...analyses.page_texts import page_texts
from ...check.http.translations import missing_texts
from ...frontend.linking.translation_files import FOLDER
from ...frontend.program import Program
from ..base.atomic_write import write_in_place
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stdout
from ..pipeline.compile_pipeline import read_runnable

_HEADER = """\
msgid ""
msgstr ""
"Language: {locale}\\n"
"MIME-Version: 1.0\\n"
"Content-Type: text/plain; charset=UTF-8\\n"
"Content-Transfer-Encoding: 8bit\\n"
"Plural-Forms: {plural_forms}\\n"
"""


def update_catalogues(path: str, languages: Sequence[str]) -> int:
    """Run `soma words` for some languages, or else for all that have a catalogue."""
    return with_deep_stack(partial(_update_all, path, languages))


def _update_all(path: str, languages: Sequence[str]) -> int:
    if (unit := read_runnable(path)) is None:
        return 1
    names = languages or [file.tag for file in unit.program.translations]
    if not names:
        print_error("the program has no catalogue yet: name a language, as in `soma words de`")
        return 2
    try:
        locales = {name: _locale(name) for name in names}
    except ValueError as error:
        print_error(f"{error}: write a language tag such as `de` or `pt-BR`")
        return 2
    try:
        for name, locale in locales.items():
            _update(unit.program, unit.path.parent, fallbacks(name)[0], locale)
    except OSError as error:
        print_error(f"cannot write '{error.filename}': {error.strerror}")
        return 1
    return 0


def _locale(name: str) -> Locale:
    try:
        return Locale.parse(name.replace("_", "-"), sep="-")
    except UnknownLocaleError, ValueError:
        raise ValueError(f"unknown language '{name}'") from None


def _update(program: Program, project: Path, tag: str, locale: Locale) -> None:
    """Append the entries that a catalogue lacks. What translators have written stays as it is."""
    file = next((file for file in program.translations if file.tag == tag), None)
    missing = missing_texts(program, tag)
    plurals = {entry.text: entry.plural for entry in page_texts(program)}
    additions = Catalog(locale)
    for text, span in missing.items():
        if file and text in file.entries:
            continue
        plural = plurals.get(text)
        places = [Path(os.path.relpath(span.source.path, project)).as_posix()] if span else []
        additions.add(
            (text, plural) if plural else text,
            locations=[(place, 0) for place in places if not place.startswith("..")],
            flags=["python-brace-format"] if placeholders(text) else [],
        )
    if file:
        path, content = Path(file.source.path), file.source.text
    else:
        language, *region = tag.split("-")
        name = "-".join([language, *(x.upper() if len(x) == 2 else x.title() for x in region)])
        path = project / FOLDER / f"{name}{CATALOGUE_SUFFIX}"
        content = _HEADER.format(locale=locale, plural_forms=additions.plural_forms)
        path.parent.mkdir(exist_ok=True)
        path.touch()
    if len(additions) or not file:
        write_in_place(path, f"{content.rstrip()}\n\n{_entries(additions)}".rstrip() + "\n")
    print_stdout(f"{path}: {len(additions)} added, {len(missing)} to translate")


def _entries(catalog: Catalog) -> str:
    output = BytesIO()
    write_po(output, catalog, width=0, omit_header=True)
    return output.getvalue().decode()
