"""Detects an edit page that was made before the files or secrets of a List changed.

A page finds these by their positions, so each position also has the List's version:

    lines[0][label]   →   lines[0~1f0c9a2e][label]
"""

import re
from collections.abc import Iterable, Iterator
from hashlib import sha256
from itertools import islice

from ..values import Value, text
from ..values.file_references import content_of, file_values
from .declared_types import is_file
from .form_controls import Control, controls_of
from .forms import LIST_VERSION, MAX_FORM_DEPTH, Form
from .subforms import subform_value

_POSITION = re.compile(rf"\[([0-9]{{1,18}})({LIST_VERSION})\]")


def list_version(control: Control, stored: Value) -> str:
    """Return the suffix for the positions of a stored List, or "" if a page shows all of it."""
    if type(stored) is not list or not _has_unshown_values(control):
        return ""
    return "~" + sha256(ascii(list(_identities(control, stored))).encode()).hexdigest()[:8]


def _has_unshown_values(control: Control) -> bool:
    if control.record is None:
        return is_file(control.type)
    members = controls_of(control.record, control)
    return any(_is_kept_blindly(member) or _has_unshown_values(member) for member in members)


def _is_kept_blindly(control: Control) -> bool:
    """Return whether a page shows nothing of a field, not even the name of a file."""
    return control.record is None and not (control.can_prefill or is_file(control.type))


def _identities(control: Control, stored: Value) -> Iterator[tuple[str, ...]]:
    """Yield what identifies each file and secret. Blank rows that a page appends add nothing.

    A digest of a secret would let a reader guess it, so the texts beside it stand for it.
    """
    if control.subform:
        yield from _identities(control.as_subform, subform_value(control.type, stored))
    elif control.record is None:
        for file in file_values(stored):
            content = content_of(file)
            digest = sha256(content).hexdigest() if isinstance(content, bytes) else content.digest
            yield control.name, file["name"], digest
    elif type(stored) is list:
        for at, row in enumerate(stored):
            yield from _identities(control.row(at), row)
    elif type(stored) is dict:
        members = list(controls_of(control.record, control))
        if any(_is_kept_blindly(member) and stored.get(member.field) for member in members):
            yield control.name, *(text(stored.get(x.field)) for x in members if x.can_prefill)
        for member in members:
            yield from _identities(member, stored.get(member.field))


def sent_versions(names: Iterable[str]) -> dict[str, set[str]]:
    """Return the versions in some submitted names, by the name of their List."""
    versions: dict[str, set[str]] = {}
    for name in names:
        for position in islice(_POSITION.finditer(name), MAX_FORM_DEPTH):
            versions.setdefault(unversioned(name[: position.start()]), set()).add(position[2])
    return versions


def unversioned(name: str) -> str:
    return _POSITION.sub(r"[\1]", name)


def unversioned_form(form: Form) -> Form:
    plain = type(form)()
    for name, values in form.items():
        plain.setdefault(unversioned(name), []).extend(values)
    return plain
