"""Checks `currency(field)`, and advises on the texts that lack a translation."""

from collections.abc import Container, Iterator

lazy from somart.core.model.catalogues import fallbacks
lazy from somart.locales.catalogue_files import own_catalogue, own_texts

from ...analyses.stated_languages import literal_frame_fields, states_language
from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.expansion.wire_notes import CURRENCY, note_of
from ...frontend.program import Program
from ...frontend.source import Span
from ...frontend.syntax.printer import quoted
from ...resolve.code.call_syntax import literal_string
from ..context import CheckContext
lazy from ...analyses.page_texts import page_texts

_ENGLISH = "en"
_MOST_NAMED = 5


def check_currencies(context: CheckContext) -> Iterator[Diagnostic]:
    """Report a `currency(field)` whose field no record has beside the amount."""
    program = context.program
    problems: dict[Span, str | None] = {}
    for record in program.records.values():
        fields = {field.name: field.type.name for field in record.fields}
        for amount in record.fields:
            name = (note_of(amount.type, CURRENCY) or "").partition(".")[2]
            kind = fields.get(name)
            if kind == "String" or kind in program.sums:
                problems[amount.type.span] = None  # a spread may have brought both together
            elif name:
                near = nearest(name, fields) if kind is None else None
                fix = f"write `{near}`" if near else f"add a field `{name}: String` with the code"
                problems.setdefault(amount.type.span, fix)
    for span, advice in problems.items():
        if advice:
            message = f"`{CURRENCY}` must name a String or an enum among the fields beside it"
            yield Diagnostic("E462", Severity.ERROR, message, span, fix=advice)


def advise_translations(context: CheckContext) -> Iterator[Diagnostic]:
    """Name the texts that each language of the program lacks."""
    program = context.program
    if not (context.warns and states_language(program)):
        return
    for tag in _languages(program):
        missing = missing_texts(program, tag)
        if not missing:
            continue
        listed = ", ".join(map(quoted, list(missing)[:_MOST_NAMED]))
        more = f" and {len(missing) - _MOST_NAMED} more" if len(missing) > _MOST_NAMED else ""
        message = f"no translation into '{tag}' for {listed}{more}"
        fix = f"run `soma words {tag}`, and fill in the catalogue's empty entries"
        yield Diagnostic("W655", Severity.WARNING, message, next(iter(missing.values())), fix=fix)


def missing_texts(program: Program, tag: str) -> dict[str, Span | None]:
    """Return the texts that a page in a language would show in English, with their positions."""
    tags = fallbacks(tag)
    translated: list[Container[str]] = [x.messages for x in program.translations if x.tag in tags]
    translated += (own.messages for own in [own_catalogue(tags[-1])] if own)
    texts: dict[str, Span | None] = {entry.text: entry.span for entry in page_texts(program)}
    if "Frame" in program.records:
        texts |= {text: None for text in own_texts() if text not in texts}
    return {text: span for text, span in texts.items() if not any(text in x for x in translated)}


def _languages(program: Program) -> list[str]:
    """Return those with a catalogue, and those that a frame names unless it has its own words."""
    tags = [file.tag for file in program.translations]
    fields = list(literal_frame_fields(program))
    if not any(name == "words" for name, _ in fields):
        named = (literal_string(value) for name, value in fields if name == "language")
        forms = (fallbacks(language) for language in named if language)
        tags += (own[-1] for own in forms if set(own).isdisjoint(tags))
    return [tag for tag in dict.fromkeys(tags) if fallbacks(tag)[-1] != _ENGLISH]
