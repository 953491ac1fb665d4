"""Checks the defaults of settings, and that no property of stored data depends on one."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.settings import setting_read
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...resolve.code.effects import effects_of
from ..context import CheckContext, error
from ..types.literal_types import type_mismatches
lazy from ...resolve.stored.constant_values import default_problem


def check_settings(context: CheckContext) -> Iterator[Diagnostic]:
    return setting_errors(context.program)


def setting_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the errors of settings. They also keep a program from running."""
    if not program.settings:
        return
    for name, setting in program.settings.items():
        if problem := _default_problem(setting.field, program):
            message = f"invalid default for '{name}': {problem}"
            yield error("E187", "other", message, setting, "change the default or the type")
    effects = effects_of(program)
    for body in (one for one in effects.resolution.bodies() if one.kind in ("rule", "invariant")):
        for one, call in effects.reached(body, Effect.ENVIRONMENT):
            if read := setting_read(one.node):
                message = f"this {body.kind} reads setting '{read}', so a restart could break it"
                fix = "use a `const`, or test the setting with `require` in the handlers"
                yield error("E055", "other", message, (call or one).node, fix)


def _default_problem(field: n.Param, program: Program) -> str:
    if field.default is None or (field.default == n.Unit() and field.type.optional):
        return ""
    if problem := default_problem(field, program):
        return problem
    return next((one.problem for one in type_mismatches(field.type, field.default, program)), "")
