"""The built-in page that shows a browser an error, and keeps what was typed. No I/O."""

import re
from typing import NamedTuple

from ...base.secret_text import is_secret_field
from ...model.program_spec import HandlerInfo
from ...validation.codecs import Codecs
from ...validation.form_controls import Control, controls_of, nested_record
from ...validation.form_values import form_record
from ...validation.forms import MAX_FORM_DEPTH, Form, outer_name
from ...values.markup import escaped
from ..messages.message import HTML_TYPE, Response

_PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{message}</title>
<link rel="stylesheet" href="{root}/_ui/ui.css">
<main>
<h1>{message}</h1>
{content}
</main>
</html>
"""
_HEADERS = (
    ("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'"),
    ("Cache-Control", "no-store"),
)
_LOG_IN = """<p><a href="{}" target="_blank" rel="noopener">Log in again in a new tab</a>.
Then come back here, and send the form.</p>"""
_WITHHELD = "<p>Passwords, other secrets and files were not kept.</p>"


class Submission(NamedTuple):
    """The `texts` of a form by their names. It `is_complete` if it had no secret and no file."""

    texts: list[tuple[str, str]]
    is_complete: bool

    @classmethod
    def of(cls, form: Form, info: HandlerInfo, codecs: Codecs) -> Submission:
        """Return what a page may show of a form that was sent to a handler."""
        texts, is_complete = [], True
        secret_params, controls = _declared_inputs(info, codecs)
        for name, values in form.items():
            is_secret = outer_name(name) in secret_params or _is_secret(name, controls)
            kept = [value for value in values if type(value) is str and not is_secret]
            texts += [(name, value) for value in kept]
            is_complete &= len(kept) == len(values) or not any(values)
        return cls(texts, is_complete)


def _declared_inputs(info: HandlerInfo, codecs: Codecs) -> tuple[set[str], list[Control]]:
    """Return the wire names of the secret parameters, and the fields of the records."""
    wires = {wire for name, (_, wire) in info.sources.items() if is_secret_field(name)}
    kinds = (form_record(kind) or kind for kind in map(codecs.of, info.given.types))
    records = filter(None, map(nested_record, kinds))
    return wires, [*controls_of(record) for record in records]


def _is_secret(name: str, controls: list[Control]) -> bool:
    """A declaration decides if there is one, since it knows of `wire` and `not_secret`."""
    control = None
    for key in re.split(r"[\[\]]+", name, maxsplit=MAX_FORM_DEPTH):
        if inner := next((other for other in controls if other.wire_name == key), None):
            control = inner
            controls = list(controls_of(inner.record, inner)) if inner.record else []
    if control is None or control.record or not control.type.plain:
        return is_secret_field(name) or (control is not None and control.is_secret)
    return control.is_write_only


def error_page(message: str, submission: Submission, root: str, login: str = "") -> Response:
    """Return the page for an error. With the address of the `login` page, it can send again."""
    parts = [] if submission.is_complete else [_WITHHELD]
    if login:
        hidden = (
            f'<input type="hidden" name="{escaped(name)}" value="{escaped(value)}">'
            for name, value in submission.texts
        )
        # Without an `action`, the form can go nowhere but to the address that was requested.
        parts += [_LOG_IN.format(escaped(login)), '<form method="post">', *hidden]
        parts += ["<button>Send again</button>", "</form>"]
    typed = [pair for pair in submission.texts if pair[1].strip() and not pair[0].startswith("_")]
    if typed:
        parts += ["<h2>What you entered</h2>", "<dl>"]
        parts += (f"<dt>{escaped(name)}</dt><dd>{_lines(value)}</dd>" for name, value in typed)
        parts.append("</dl>")
    if not login:
        parts.append(f'<a href="{escaped(root)}/">To the start page</a>')
    page = _PAGE.format(message=escaped(message), root=escaped(root), content="\n".join(parts))
    return Response(200, page.encode("utf-8", "replace"), HTML_TYPE, _HEADERS)


def _lines(value: str) -> str:
    return "<br>".join(map(escaped, value.splitlines()))
