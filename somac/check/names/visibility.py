"""Reports the uses of private names, and of names from files that are not imported."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.imports import Reference
from ...frontend.linking.import_paths import Root, dependency_path, use_text
from ...frontend.program import Program
from ...frontend.source import Source
from ...frontend.text_edits import Edit
from ...resolve.access.policies import restricting
from ...resolve.annotations.routes import START_HOOKS
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.effects import effects_of
from ...resolve.code.name_resolution import HandlerCall
from ...resolve.code.scenario_helpers import helper_calls, promoted_calls
from ..context import CheckContext, diagnose, error

PRIVATE = "private"
_HEADER_COMMENT = re.compile(r"(?://.*\n)+\n")


def check_visibility(context: CheckContext) -> Iterator[Diagnostic]:
    """Check what each file uses of the others. Tests may use everything."""
    program = context.program
    yield from _private_slots(context)
    yield from _ignored_dependencies(context)
    missing: dict[tuple[Source, Source], Reference] = {}
    for use in sorted(references(context), key=lambda use: (use.span.source.path, use.span.start)):
        user, owner = use.span.source, use.declaration.span.source
        if is_private_use(use):
            fix = f"if you mean that one, remove the `_` from its name in {owner.path}"
            yield diagnose("W036", f"'{use.name}' is private to {owner.path}", _at(use), fix)
        elif not (use.in_test or program.imports.sees(user, owner)):
            missing.setdefault((user, owner), use)
    yield from (_not_imported(program, use) for use in missing.values())


def check_helper_calls(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the program's calls of test helpers, which bring those into a built package."""
    for call in helper_calls(context.program):
        if call.is_from_program:
            yield call.misuse("W445", Severity.WARNING)


def check_promoted_helpers(context: CheckContext) -> Iterator[Diagnostic]:
    """Report a test whose helper has lost its row policies because of a call elsewhere."""
    program = context.program
    for call in promoted_calls(program):
        reads = effects_of(program).reached(call.helper, Effect.READ_SLOT)
        slots = (read.slot[1] for read, _ in reads if read.slot and read.body.is_test)
        if slot := next((slot for slot in slots if restricting(program, slot)), None):
            name = call.helper.name
            message = (
                f"no policy hides rows of '{slot.name}' from '{name}', because another call makes"
                " it run as part of the test"
            )
            fix = (
                f"write `{call.helper.cell.name}.{name}(…)` if it should see all rows, or else"
                " give this test a helper of its own"
            )
            yield diagnose("W447", message, call.node, fix)


def is_private_use(use: Reference) -> bool:
    """Return whether code outside tests reaches a name with a `_` in another file."""
    is_foreign = use.span.source is not use.declaration.span.source
    return use.name.startswith("_") and is_foreign and not use.in_test


def references(context: CheckContext) -> list[Reference]:
    """Return the uses of top-level names, handlers and slots in a program of several files."""
    uses = list(context.program.imports.references)
    if len(context.program.sources) > 1:
        for body in context.bodies:
            uses += (
                Reference(node.site, member.name, member, body.cell.kind == "test")
                for node, _, member in _members_used(context, body)
                if member.name in node.site.text  # and not only in an expansion
            )
    return uses


def _members_used(
    context: CheckContext, body: Body
) -> Iterator[tuple[n.Node, n.Cell, n.Handler | n.Slot]]:
    resolution, nodes = context.resolution, context.resolution.nodes(body)
    for call in calls(nodes):
        target = resolution.call(body, call)
        if isinstance(target, HandlerCall) and target.body.handler:
            yield call, target.body.cell, target.body.handler
    for operation in context.effects.own(body):
        node = operation.node
        if operation.slot and context.effects.at(body, node) is operation:  # and not a cascade
            yield node, *operation.slot
        job = resolution.handler(body.cell, node.name) if isinstance(node, n.Later) else None
        if job and job.handler:
            yield node, job.cell, job.handler


def _private_slots(context: CheckContext) -> Iterator[Diagnostic]:
    """Report other cells that use a `[private]` slot. Their rules may, since they only observe."""
    program, marker = context.program, n.Property(PRIVATE)
    slots = (slot for owners in program.slots.values() for _, slot in owners)
    private = {id(slot) for slot in slots if marker in slot.properties}
    if not private:
        return
    for body in (one for one in context.bodies if one.cell.kind != "test" and one.kind != "rule"):
        for node, owner, slot in _members_used(context, body):
            if id(slot) in private and owner is not body.cell:
                message = f"slot '{slot.name}' is private to cell '{owner.name}'"
                yield error("E209", "other", message, node, f"call a handler of '{owner.name}'")


def _ignored_dependencies(context: CheckContext) -> Iterator[Diagnostic]:
    for name, entry in context.manifest.dependencies.items():
        if dependency_path(entry) is None:
            message = f"'{name}' in [dependencies] of soma.toml has no `path`, and so no effect"
            fix = f'write `{name} = {{ path = "…" }}`, or remove it and install it with pip'
            yield Diagnostic("W038", Severity.WARNING, message, fix=fix)


def _at(use: Reference) -> n.Node:
    return n.Node(span=use.span)


def _not_imported(program: Program, use: Reference) -> Diagnostic:
    user, owner = use.span.source, use.declaration.span.source
    line = use_text(_at(use), owner.path, Root(Path(program.source.path).parent))
    message = f"'{use.name}' is declared in {owner.path}, which this file does not import"
    reported = diagnose("W035", message, _at(use), f"add `{line}`")
    if user in program.imports.libraries or _changes_order(program, user, owner):
        return reported
    module = next(module for module in program.modules if module.span.source is user)
    return replace(reported, edits=(use_edit(module, line),))


def use_edit(module: n.Module, line: str) -> Edit:
    """Return the edit that adds an import to a file, after the others."""
    text = module.span.source.text
    if not module.uses:
        at = header.end() if (header := _HEADER_COMMENT.match(text)) else 0
        return Edit(at, at, f"{line}\n\n")
    at = module.uses[-1].span.end
    if comment := re.match(r"[ \t]*//.*", text[at:]):
        at += comment.end()
    return Edit(at, at, f"\n{line}")


def _changes_order(program: Program, user: Source, owner: Source) -> bool:
    """Return whether a new import may reorder startup handlers, or the receivers of a signal."""
    later = program.sources[program.sources.index(user) + 1 :]
    texts = (source.text for source in program.sources)
    signals = (*re.findall(r"\b(?:emit|signal)\s+(\w+)", text) for text in texts)
    for names in (START_HOOKS, ("request",), ("ws",), ("run",), *zip(signals)):
        files = {cell.span.source for name in names for cell, _ in program.handlers.get(name, ())}
        if owner in later[1:] and len(files.intersection(later)) > 1:
            return True
    return False
