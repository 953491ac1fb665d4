"""Reports the checks that a read policy switches off, because it hides the rows they look for."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend.diagnostics import Diagnostic
from ...resolve.absence_checks import absence_checks
from ...resolve.defeated_checks import defeating_policy
from ...resolve.policies import BYPASS, policies_of
from ...resolve.rights import rights_of
from ..context import CheckContext, warning


def check_hidden_rows(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each read once, for the first handler that it misleads."""
    program, reported = context.program, set()
    if not policies_of(program):
        return
    for check in absence_checks(program):
        node, name, slot = check.read.nodes[0], check.entry.name, check.read.slot.name
        if id(node) in reported or (policy := defeating_policy(program, check)) is None:
            continue
        reported.add(id(node))
        hides = f'policy "{policy.node.name}" hides'
        if rights_of(program).is_anonymous(check.entry):
            message = f"handler '{name}' has no user, so {hides} every row of '{slot}' from it"
            fix = f"add `{BYPASS}` to '{name}'"
        else:
            message = f"handler '{name}' passes this check of '{slot}' whenever {hides} the row"
            fix = f"let callers read the rows about them, or check in a helper with `[{BYPASS}]`"
        yield warning("W129", message, node, fix)
