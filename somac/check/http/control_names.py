"""Warns of handwritten controls with which `bind_form` can keep the wrong stored value.

<input name="pages[{number}][caption]">       lacks the version by which a stale page is noticed
<input name="rights[edit]" type="checkbox">   sends nothing if unticked, so the Map is kept
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.form_records import BIND_FORM, form_record
from ...frontend.wire_notes import WIRE, note_of
from ..context import CheckContext, warning
from .form_fields import UnshownField, unshown_fields

_CONTROL = re.compile(r"<(?:input|select|textarea)\b[^>]*")


def check_control_names(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the controls in the program's strings against the forms that it binds."""
    fields = list(_bound_fields(context))
    if not fields:
        return
    lists = {
        note_of(declared, WIRE) or name
        for field in fields
        for name, declared in field.path[:-1]
        if declared.name == "List"
    }
    maps = {
        note_of(declared, WIRE) or name
        for name, declared in (field.path[-1] for field in fields)
        if declared.name == "Map"
    }
    for name in sorted(lists):
        if controls := _controls_inside(context, name):
            message = f"on an outdated page, a row of `{name}` can get another's files or secrets"
            fix = "take each name in a row from the `name` of its field in `form.fields`"
            yield warning("W431", message, controls[0][0], fix)
    for name in sorted(maps):
        controls = _controls_inside(context, name)
        if controls and all("checkbox" in tag for _, tag in controls):
            message = f"unticking every box of `{name}` keeps the stored values"
            fix = "put a hidden input with the same name and the value `false` before each box"
            yield warning("W431", message, controls[0][0], fix)


def _bound_fields(context: CheckContext) -> Iterator[UnshownField]:
    """Yield the unshown fields of the forms that are parameters of a caller of `bind_form`."""
    for body in context.bodies:
        if body.handler is None:
            continue
        for param in body.handler.params:
            record = form_record(context.program, param.type)
            if record and any(call.name == BIND_FORM for call in context.written_builtins(body)):
                yield from unshown_fields(context.program, record.name)


def _controls_inside(context: CheckContext, field: str) -> list[tuple[n.Str, str]]:
    """Return the tags named `field[key]…`, each with its string. `field[]` is a new row."""
    wire = re.escape(field)
    name = re.compile(rf"""\sname=["']?(?:{wire}|[^"']*\[{wire}\])\[[^\]]""")
    return [
        (node, tag)
        for body in context.bodies
        if body.handler is not None
        for node in context.nodes(body.root)
        if isinstance(node, n.Str)
        for tag in _CONTROL.findall(node.value)
        if name.search(tag)
    ]
