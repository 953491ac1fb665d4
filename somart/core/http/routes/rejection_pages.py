"""The built-in page that shows a browser an error, and keeps what was typed. No I/O."""

import re
from collections.abc import Sequence
from itertools import chain
from typing import NamedTuple

from ... import parts
from ...base.secret_text import is_secret_field
from ...model.catalogues import Catalogue, accepted_languages, fallbacks
from ...model.program_spec import HandlerInfo
from ...model.stored_types import in_words
from ...validation.codecs import Codecs
from ...validation.declared_types import RecordType
from ...validation.form_controls import Control, controls_of, nested_record
from ...validation.form_descriptions import description, field_label
from ...validation.form_values import form_record
from ...validation.forms import MAX_FORM_DEPTH, Form, outer_name
from ...values.markup import escaped
from ..messages.message import HTML_TYPE, Request, Response

_Input = tuple[RecordType, Control]

_PAGE = """<!doctype html>
<html lang="{language}">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{message}</title>
<link rel="stylesheet" href="{root}/_ui/ui.css">
<main class="ui-rejection">
<h1>{message}</h1>
{content}
</main>
</html>
"""
_HEADERS = (
    ("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'"),
    ("Cache-Control", "no-store"),
)
_WITHHELD = "Passwords, other secrets and files were not kept."
TOO_LARGE_HINT = "Go back to the form, and choose a smaller file or shorten the text."
_LONGEST_HEADER = 1000


class Wording(NamedTuple):
    """The `language` of a page, and its `catalogues`, the most specific one first."""

    language: str = "en"
    catalogues: Sequence[Catalogue] = ()

    @classmethod
    def of(cls, request: Request, codecs: Codecs) -> Wording:
        """Return the one of a program's languages that a browser prefers.

        No frame can tell the language, since a frame's handler may need the session or the row.
        """
        offered = codecs.types.catalogues
        header = request.headers.get(b"accept-language", b"")[:_LONGEST_HEADER].decode("latin-1")
        for language in accepted_languages(header):
            tags = fallbacks(language)
            if known := [tag for tag in tags if tag in offered]:
                own = parts.load("locales").own_catalogue(tags[-1])
                return cls(known[0], [*(offered[tag] for tag in known), *filter(None, [own])])
            if tags[-1] == "en":
                break
        return cls()

    def word(self, english: str) -> str:
        """Return the translation of a text, escaped for HTML."""
        exact = (x.messages[english][0] for x in self.catalogues if english in x.messages)
        matched = (x.matched(english) for x in self.catalogues)
        return escaped(next(filter(None, chain(exact, matched)), english))


class Entry(NamedTuple):
    """A text of a form. `labels` lead to its control, and `choice` is the label of its option."""

    name: str
    text: str
    labels: list[str]
    choice: str | None


class Submission(NamedTuple):
    """The `entries` of a form. It `is_complete` if it had no secret and no file."""

    entries: list[Entry]
    is_complete: bool

    @classmethod
    def of(cls, form: Form, info: HandlerInfo, codecs: Codecs) -> Submission:
        """Return what a page may show of a form that was sent to a handler."""
        entries, is_complete = [], True
        secret_params, inputs = _declared_inputs(info, codecs)
        for name, values in form.items():
            path = _path_to(name, inputs)
            is_secret = outer_name(name) in secret_params or _is_secret(name, path)
            kept = [value for value in values if type(value) is str and not is_secret]
            labels = [field_label(record, x.field) for record, x in path] or [in_words(name)]
            entries += [Entry(name, value, labels, _choice(path, value)) for value in kept]
            is_complete &= len(kept) == len(values) or not any(values)
        return cls(entries, is_complete)


def _declared_inputs(info: HandlerInfo, codecs: Codecs) -> tuple[set[str], list[_Input]]:
    """Return the wire names of the secret parameters, and the fields of the records."""
    wires = {wire for name, (_, wire) in info.sources.items() if is_secret_field(name)}
    kinds = (form_record(kind) or kind for kind in map(codecs.of, info.given.types))
    records = filter(None, map(nested_record, kinds))
    return wires, [(record, control) for record in records for control in controls_of(record)]


def _path_to(name: str, inputs: list[_Input]) -> list[_Input]:
    """Return the declared fields that a name such as `lines[0][qty]` passes."""
    path = []
    for key in re.split(r"[\[\]]+", name, maxsplit=MAX_FORM_DEPTH):
        if step := next((other for other in inputs if other[1].wire_name == key), None):
            path.append(step)
            _, control = step
            record = control.record
            inputs = [(record, x) for x in controls_of(record, control)] if record else []
    return path


def _is_secret(name: str, path: list[_Input]) -> bool:
    """A declaration decides if there is one, since it knows of `wire` and `not_secret`."""
    control = path[-1][1] if path else None
    if control is None or control.record or not control.type.plain:
        return is_secret_field(name) or (control is not None and control.is_secret)
    return control.is_write_only


def _choice(path: list[_Input], value: str) -> str | None:
    if not path:
        return None
    described = description(*path[-1])
    if described["kind"] == "checkbox" and value == "on":
        return "Yes"
    return next((x["label"] for x in described["choices"] if x["value"] == value), None)


def error_page(
    message: str,
    submission: Submission,
    wording: Wording,
    request: Request,
    login: str = "",
    hint: str = "",
) -> Response:
    """Return the page for an error. With the address of the `login` page, it can send again."""
    word, root = wording.word, request.root
    content = [] if submission.is_complete else [f"<p>{word(_WITHHELD)}</p>"]
    if hint:
        content.append(f"<p>{word(hint)}</p>")
    if login:
        link = f'<a href="{escaped(login)}" target="_blank" rel="noopener">'
        content.append(f"<p>{link}{word('Log in again in a new tab')}</a>.")
        content.append(f"{word('Then come back here, and send the form.')}</p>")
        # Without an `action`, the form can go nowhere but to the address that was requested.
        content.append('<form method="post">')
        content += (
            f'<input type="hidden" name="{escaped(entry.name)}" value="{escaped(entry.text)}">'
            for entry in submission.entries
        )
        content += [f"<button>{word('Send again')}</button>", "</form>"]
    if typed := [x for x in submission.entries if x.text.strip() and not x.name.startswith("_")]:
        content += [f"<h2>{word('What you entered')}</h2>", "<dl>"]
        for entry in typed:
            shown = word(entry.choice) if entry.choice else _lines(entry.text)
            content.append(f"<dt>{' › '.join(map(word, entry.labels))}</dt><dd>{shown}</dd>")
        content.append("</dl>")
    content.append(f'<a class="ui-button" href="{escaped(root)}/">{word("To the start page")}</a>')
    page = _PAGE.format(
        language=escaped(wording.language),
        message=word(message),
        root=escaped(root),
        content="\n".join(content),
    )
    return Response(200, page.encode("utf-8", "replace"), HTML_TYPE, _HEADERS)


def _lines(value: str) -> str:
    return "<br>".join(map(escaped, value.splitlines()))
