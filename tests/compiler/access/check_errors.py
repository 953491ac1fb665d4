"""The errors that `check` reports for a program's text."""

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from tests.support.programs import load_program


def errors_of(text, manifest=None):
    reported = check(load_program(text), manifest or Manifest())
    return [item for item in reported if item.severity is Severity.ERROR]


def codes_of(text, manifest=None):
    return [error.code for error in errors_of(text, manifest)]
