"""Stand-ins for the Python functions that the explorer cannot call, as they may have effects."""

from __future__ import annotations

from dataclasses import replace

from somart.validation.declared_types import MapType, records_of, required, type_of

from ..frontend import nodes as n
from ..frontend.program import Program, handlers_of
from ..resolve import resolve
from .input_values import ValueGenerator, ValueHints
from .program_state import ModelWorld
from .response_values import ResponseShape
from .trace_runner import NodeModel, Trace
from .trace_step import FAILURE


def invented_results(
    program: Program, world: ModelWorld, hints: ValueHints, shape: ResponseShape
) -> dict[str, list[object]]:
    """Return values of the declared result type for each function that is not `pure`."""
    spec, values = world.app.spec, ValueGenerator(hints, wide=True)
    infos = {
        (c.soma_name, name): one for c in spec.all_cells for name, one in c.soma_handlers.items()
    }
    found: dict[str, list[object]] = {}
    for cell in program.all_cells:
        for name, handler in handlers_of(cell).items():
            for node in resolve(program).written(handler.body):
                if isinstance(node, n.PythonCall) and not node.pure and (cell.name, name) in infos:
                    returns = infos[cell.name, name].returns
                    kind = type_of(returns, records_of(spec.records, spec.decimals))
                    is_open = returns in ("", "Any") or isinstance(required(kind), MapType)
                    maps = [one for one in shape.bodies(None) if is_open and isinstance(one, dict)]
                    found[node.target] = [*maps, *values.of(name, kind)]
    return found


def assumed_functions(model: NodeModel, trace: Trace) -> set[str]:
    """Return the functions with another result for which `trace` does not violate the property.

    The real function returns something, so a violation that any result leads to is real.
    """
    model.actions.start()
    assumed = {draw.subject for draw in model.world.luck.draws if draw.is_invented}
    for at, event in enumerate(trace):
        for number, draw in enumerate(event.draws):
            for index in range(draw.outcomes if draw.is_invented else 0):
                if index == FAILURE or draw.subject in assumed:
                    continue
                draws = (
                    *event.draws[:number],
                    draw._replace(index=index),
                    *event.draws[number + 1 :],
                )
                if not _violates(
                    model, (*trace[:at], replace(event, draws=draws), *trace[at + 1 :])
                ):
                    assumed.add(draw.subject)
    return assumed


def _violates(model: NodeModel, trace: Trace) -> bool:
    state = model.start
    for event in trace:
        step = model.repeat(state, event)
        state = state if step is None else step.state
    return bool(model.decided(state))
