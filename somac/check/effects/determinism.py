"""Checks that `[deterministic]` handlers use no clocks, randomness, models, network or files."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.slot_operations import WRITES
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body, handler_bodies
from ...resolve.code.call_syntax import calls
from ..context import CheckContext, diagnose, error

_ALLOWED = Effect.READ_SLOT | Effect.READ_STATE | Effect.READ_STREAM | Effect.PRINT | Effect.WORKER
_FORBIDDEN = Effect.IMPURE & ~(_ALLOWED | Effect.PYTHON | Effect.COMMIT)
_REASONS = {
    Effect.CLOCK | Effect.SLEEP: "reads wall-clock time",
    Effect.RANDOM | Effect.NEXT_ID | Effect.READ_JOBS: "reads a non-deterministic source",
    Effect.ENVIRONMENT: "reads the environment of its node",
    Effect.NETWORK: "performs network I/O",
    Effect.READ_FILE | Effect.WRITE_FILE: "performs file I/O",
    Effect.DELEGATE: "invokes another cell (state outside this handler)",
    Effect.EMIT: "raises a signal (cross-cell effect)",
    Effect.PYTHON: "runs Python that is not marked `pure`",
    Effect.WRITE_JOBS: "changes the job queue",
    Effect.WRITE_SLOT | Effect.WRITE_STATE: "mutates persistent storage",
    Effect.ANY: "has a side effect",
}
_MODEL_REASON = "calls the LLM (output is not a function of the prompt)"
_REJECTED_NAMES = {
    name: effect
    for effect, names in {
        Effect.CLOCK: "now_ms timestamp today date_now",
        Effect.RANDOM: "random rand uuid next_id job_status",
        Effect.ENVIRONMENT: "env",
        Effect.NETWORK: "http_request http_put http_patch http_delete fetch fetch_json",
        Effect.READ_FILE: "read_file write_file append_file delete_file",
        Effect.DELEGATE: "delegate",
    }.items()
    for name in names.split()
}
"""The names that are rejected, whether or not they are builtins."""


def check_determinism(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Report each forbidden operation of a handler, and each call that leads to one."""
    for body in handler_bodies(cell):
        if body.handler is None or "deterministic" not in body.handler.annotations:
            continue
        head = f"handler '{body.name}' is [deterministic] but calls"
        fix = f"move this to the caller of '{body.name}', or remove [deterministic]"
        reported = set()
        for name, effects, node in _always_rejected(context, body):
            reported.add(id(node))
            yield error("E190", "other", f"{head} '{name}' — {_reason(effects)}", node, fix)
        for one, call in context.effects.reached(body, _FORBIDDEN):
            node = (call or one).node
            if id(node) not in reported:
                reported.add(id(node))
                name = f"{one.slot[1].name}.{one.name}" if one.slot else one.name
                via = f" via '{call.callee.name}'" if call else ""
                yield diagnose("W190", f"{head} '{name}'{via} — {_reason(one.effects)}", node, fix)


def _reason(effects: Effect) -> str:
    return next((why for kind, why in _REASONS.items() if kind & effects), _MODEL_REASON)


def _always_rejected(context: CheckContext, body: Body) -> Iterator[tuple[str, Effect, n.Node]]:
    """Yield the operations that are recognized as errors by their spelling."""
    nodes = context.resolution.nodes(body)
    named = {
        id(node): node.name
        for node in calls(nodes)
        if node.name in _REJECTED_NAMES and not context.resolution.callee(body, node)
    }
    for node in nodes:
        if id(node) in named:
            yield named[id(node)], _REJECTED_NAMES[named[id(node)]], node
        elif isinstance(node, n.Method) and node.name in (*WRITES, "clear"):
            yield f".{node.name}", Effect.WRITE_SLOT, node
        elif isinstance(node, n.Emit | n.Later | n.PythonCall):
            one = context.effects.at(body, node)
            if one is not None and one.effects & _FORBIDDEN:
                yield one.name, one.effects, node
