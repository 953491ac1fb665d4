"""Lowers `emit`, `later` and `cancel`, with their audiences and channels.

emit placed(id)         →       self.emit("placed", id_)
later ship(id) [in 1h]  →       self.soma_later("Shop", "ship", id_, after=3_600_000)
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...resolve.access.audiences import channels_of
from ...resolve.code.jobs import is_unique, policy_of
from ...resolve.stored.stored_names import stored_names
from ..python.literals import string
from ..python.py_expr import (
    DROP,
    Dest,
    PyExpr,
    async_suffix,
)
from .audiences import audiences_at
from .state import Lowering

_WHEN = {
    "in": "after",
    "at": "at",
    "by": "by",
    "fair": "fair",
    "unique": "unique",
    "tenant": "tenant",
}
"""The runtime keyword for each `later` option whose value is computed at run time."""


def emit(lowering: Lowering, node: n.Emit, dest: Dest) -> bool:
    waits = lowering.effects.emit(lowering.routine, node.name)[0]
    values, to, _ = with_audience(lowering, node, "emit", node.args)
    listed = "".join(f", {v.text}" for v in values) + to
    suffix = "_async" if waits else ""
    call = f"self.emit{suffix}({string(node.name)}{listed})"
    lowering.out.awaits += waits
    lowering.out.add(f"await {call}" if waits else call)
    return False


def with_audience(
    lowering: Lowering, node: n.Node | None, name: str, args: Sequence[n.Expr]
) -> tuple[list[PyExpr], str, bool]:
    """Return a call's operands, the arguments `, channels=…, to=…`, and whether those may wait."""
    audiences = audiences_at(lowering.routines.program, lowering.routine.source, node, name, args)
    channels = channels_of(node)
    if not (audiences or channels):
        return list(lowering.operands(args)), "", False
    options = (channels, *(row.value for row in audiences))
    nodes = {id(x): x for x in (*args, *filter(None, options))}
    lowered = lowering.operands(list(nodes.values()))
    if any(row.value is arg for row in audiences for arg in args):  # it is used twice
        lowered = list(map(lowering.spill, lowered, nodes.values()))
    values, specs, waits = dict(zip(nodes, lowered, strict=True)), [], False
    for kind, slot, value in audiences:
        row = f", {lowering.slot_path(*slot)}.table.name, {values[id(value)].text}" if slot else ""
        specs.append(f"{lowering.use('AudienceSpec')}({string(kind)}{row})")
        waits |= slot is not None and kind == "row" and lowering.routines.shares(*slot)
    keywords = f", channels=self.soma_channels({values[id(channels)].text})" if channels else ""
    if specs:
        to = ", ".join(specs)
        if name != "later":
            to = lowering.awaited(f"self.soma_listeners{async_suffix(waits)}({to})", waits).text
        keywords += f", to={to}"
    return [values[id(arg)] for arg in args], keywords, waits


def later(lowering: Lowering, node: n.Later, dest: Dest) -> bool:
    """Lower `later` or `cancel`, which enqueue or cancel jobs (`core/txn/outbox/job_outbox.py`)."""
    options = [o.value for o in node.options if o.word in _WHEN and isinstance(o.value, n.Expr)]
    values, to, waits = with_audience(lowering, node, "later", [*node.args, *options])
    callee = lowering.routines.resolution.handler(lowering.routine.cell, node.name)
    if callee is None:
        return lowering.deliver(lowering.after(values, lowering.fail(_unknown(node))), DROP)
    path = stored_names(lowering.routines.program).path(callee.cell)
    args = [string(path), string(callee.name), *(v.text for v in values[: len(node.args)])]
    args += [f"{name}={value:_}" for name, value in policy_of(node, callee).items()]
    moments = [o.word for o in node.options if o.word in _WHEN]
    for word, value in zip(moments, values[len(node.args) :], strict=True):
        args.append(f"{_WHEN[word]}={value.text}")
    cancels = isinstance(node, n.Cancel)
    waits |= (cancels or is_unique(node)) and lowering.effects.has_scale()
    method = ("soma_cancel" if cancels else "soma_later") + ("_async" if waits else "")
    lowering.out.add(lowering.awaited(f"self.{method}({', '.join(args)}{to})", waits).text)
    return False


def _unknown(node: n.Later) -> str:
    return f"undefined_function({string(node.name)})"
