"""Removes the `_` from the handlers and constants that other files use."""

import re
from collections.abc import Iterator

from ..check.context import CheckContext
from ..check.names.visibility import is_private_use, references
from ..frontend import nodes as n
from ..frontend.catalogue.builtins import BUILTINS
from ..frontend.imports import Reference, module_name
from ..frontend.syntax.printer import is_name
from ..frontend.text_edits import Edit
from ..resolve.annotations.routes import START_HOOKS, is_published, routed_handlers
from ..resolve.code.jobs import job_calls
from .fixes import Fix

_RESERVED = frozenset((*BUILTINS, *START_HOOKS, "request", "ws", "run", "fail"))


def private_name_fixes(context: CheckContext) -> Iterator[tuple[str, Fix]]:
    """Yield the fixes with the paths of their files. They are valid only together."""
    program, uses = context.program, references(context)
    taken = {*re.findall(r"\w+", source.text) for source in program.sources}
    for first in {id(use.declaration): use for use in uses if is_private_use(use)}.values():
        declared, old = first.declaration, first.name
        choices = (old.lstrip("_"), module_name(declared.span.source) + old)
        new = next(
            (name for name in choices if is_name(name) and name not in taken | _RESERVED), ""
        )
        if not new or not _can_be_renamed(context, first):
            continue
        taken.add(new)
        for span in (declared.span, *(use.span for use in uses if use.declaration is declared)):
            start, path = span.start + span.text.index(old), span.source.path
            message = f"renamed {old} to {new} in {path}:{span.line}"
            edit = Edit(start, start + len(old), new)
            yield path, Fix("private_name", message, span.line, (edit,))


def _can_be_renamed(context: CheckContext, use: Reference) -> bool:
    """Return whether a new name publishes nothing, and no stored job or string has the old one."""
    program, declared = context.program, use.declaration
    if declared.span.source in program.imports.libraries:
        return False
    if not isinstance(declared, n.Handler):
        return isinstance(declared, n.Const)
    is_served = declared.span.source is program.source and not routed_handlers(program)
    jobs = (body for job in job_calls(program) for body in (job.callee, job.done, job.failed))
    by_name = re.compile(rf'(?:"|\b(?:emit|signal)\s+){use.name}\b')
    return not (
        is_served
        or is_published(declared)
        or any(body and body.handler is declared for body in jobs)
        or any(by_name.search(source.text) for source in program.sources)
    )
