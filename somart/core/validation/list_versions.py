"""Detects an edit page that was made before the files of a List changed.

A page finds a stored file by its position, so each position also has the List's version:

    lines[0][label]   →   lines[0~1f0c9a2e][label]
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from hashlib import sha256
from itertools import islice

from ..values import Value
from ..values.file_references import content_of, file_values
from .declared_types import is_file
from .form_controls import Control, controls_of
from .forms import LIST_VERSION, MAX_FORM_DEPTH, Form

_POSITION = re.compile(rf"\[([0-9]{{1,18}})({LIST_VERSION})\]")


def list_version(control: Control, stored: Value) -> str:
    """Return the suffix for the positions of a stored List, or "" if its type has no files."""
    if type(stored) is not list or not _takes_files(control):
        return ""
    return "~" + sha256(ascii(list(_files(control, stored))).encode()).hexdigest()[:8]


def _takes_files(control: Control) -> bool:
    if control.record is None:
        return is_file(control.kind)
    return any(map(_takes_files, controls_of(control.record, control)))


def _files(control: Control, stored: Value) -> Iterator[tuple[str, str, str]]:
    """Yield each file's control, name and digest. Blank rows that a page appends add none."""
    if control.record is None:
        for file in file_values(stored):
            content = content_of(file)
            digest = sha256(content).hexdigest() if isinstance(content, bytes) else content.digest
            yield control.name, file["name"], digest
    elif type(stored) is list:
        for at, row in enumerate(stored):
            yield from _files(control.row(at), row)
    elif type(stored) is dict:
        for part in controls_of(control.record, control):
            yield from _files(part, stored.get(part.field))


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
