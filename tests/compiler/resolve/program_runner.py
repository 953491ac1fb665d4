"""Helpers that check, verify and run a program given as source text."""

from somac.check import check
from somac.manifest import Manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.checks.termination import TerminationChecker
from somart import App, SomaError, StandaloneEngine
from somart.core.protocols.capabilities import delivers
from tests.support.programs import compile_program, load_program


def run(text: str, name: str, *args: object) -> object:
    """Return the result of a handler of cell A, or its error message."""
    spec = compile_program(load_program(text))
    with App(spec, StandaloneEngine(None)) as app:
        try:
            return app.call("A", name, list(args))
        except SomaError as error:
            return f"error: {error}"


def errors(text: str) -> list[str]:
    """The errors of `check`, with their codes."""
    found = check(load_program(text), Manifest())
    return [f"{d.code} {d.message}" for d in found if d.code.startswith("E")]


def advice(text: str) -> list[str]:
    """The codes of the advice of `check`."""
    return [d.code for d in check(load_program(text), Manifest()) if d.code.startswith("A")]


def about_termination(text: str) -> list[str]:
    """Return the termination results of `verify`, even for cells without a state machine."""
    program = load_program(text)
    endings = TerminationChecker(program)
    return [c.message for cell in program.live for c in endings.checks(cell)]


def refinement_doubts(text: str) -> list[str]:
    """Return the refinement checks that `verify` could not prove."""
    blocks = verify([load_program(text)], Manifest(), delivers).blocks
    checks = [check for block in blocks for check in block.checks]
    return [c.message for c in checks if "refinement" in c.message and c.status != "pass"]
