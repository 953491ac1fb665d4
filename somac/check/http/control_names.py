"""Reports handwritten controls with which `bind_form` can keep the wrong stored value.

<input name="pages[{number}][caption]">       lacks the version by which a stale page is noticed
<input name="rights[edit]" type="checkbox">   sends nothing if unticked, so the Map is kept
"""

import re
from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.form_records import BIND_FORM, form_record
from ...frontend.expansion.wire_notes import WIRE, note_of
from ..context import CheckContext, diagnose
from .form_fields import UnshownField, unshown_fields

_INPUT = re.compile(r"<input\b[^>]*")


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
        if declared.name == "Map" and declared.args and declared.args[-1].name == "Bool"
    }
    handlers = (body for body in context.bodies if body.handler is not None)
    nodes = (*context.nodes(body.root) for body in handlers)
    strings = [node for node in nodes if isinstance(node, n.Str)]
    for name in sorted(lists):
        if string := _first_name_inside(name, strings):
            message = f"on an outdated page, a row of `{name}` can get another's files or secrets"
            fix = f"use the `name` of the row's field in `form.fields`, or `{name}[]` for a new row"
            yield diagnose("W431", message, string, fix)
    for name in sorted(maps):
        if (string := _first_name_inside(name, strings)) and _has_only_plain_boxes(strings):
            message = f"unticking every box of `{name}` keeps the stored values"
            fix = "put a hidden input with the same name and the value `false` before each box"
            yield diagnose("W431", message, string, fix)


def _bound_fields(context: CheckContext) -> Iterator[UnshownField]:
    """Yield the unshown fields of the forms that are parameters of a caller of `bind_form`."""
    for body in context.bodies:
        if body.handler is None:
            continue
        for param in body.handler.params:
            record = form_record(context.program, param.type)
            if record and any(call.name == BIND_FORM for call in context.written_builtins(body)):
                yield from unshown_fields(context.program, record.name)


def _first_name_inside(field: str, strings: list[n.Str]) -> n.Str | None:
    """Return a string with the name `field[key]…`: in a tag, or alone, as a helper receives it."""
    wire = re.escape(field)
    outer = rf"""{wire}|[^"'\s]*\[{wire}\]|\{{(?:\w+\.)*{wire}\.name\}}"""
    name = re.compile(rf"""(?:^|\sname=["']?)(?:{outer})\[[^\]]""")
    return next((string for string in strings if name.search(string.value)), None)


def _has_only_plain_boxes(strings: list[n.Str]) -> bool:
    """Return whether the pages have checkboxes, but no hidden input that sends `false`."""
    tags = [*_INPUT.findall(string.value) for string in strings]
    sends_false = any("hidden" in tag and "false" in tag for tag in tags)
    return not sends_false and any("checkbox" in tag for tag in tags)
