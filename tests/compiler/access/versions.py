"""Records the table of one version of a program, and compares another with it."""

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from tests.support.programs import load_program

ALSO_COMPARED = ("E611", "E613", "E650", "E651")
"""The faults that `soma check` finds too, which the table must report by itself."""


def checked(source):
    program = load_program(source)
    diagnostics = (x for x in check(program, Manifest()) if x.code not in ALSO_COMPARED)
    errors = [x.message for x in diagnostics if x.severity is Severity.ERROR]
    assert not errors, (errors, source)
    return program


def sides_of(source):
    """Return the two programs that `«old»«new»` in a source stands for."""
    parts = source.replace("»«", "«").replace("»", "«").split("«")
    return ["".join(x for at, x in enumerate(parts) if at % 3 in (0, side)) for side in (1, 2)]


def changes_between(old, new):
    assert old != new
    program = checked(new)
    return changes_since(table_of(checked(old)), table_of(program), program, Manifest())


def kinds_between(old, new):
    return {change.kind.value for change in changes_between(old, new)}


def route_text(source, name):
    return table_of(checked(source)).routes[name].text
