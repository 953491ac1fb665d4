"""Checks a history with the checker that its model requires."""

from somart.sim.history_file import CallHistory, HistoryError
from tests.system.simulation.linearizability import check
from tests.system.simulation.sequential_models import MODELS, find_double_transitions
from tests.system.simulation.serializability import check_appends, check_registers


def find_history_violations(history: CallHistory) -> list[str]:
    """Return a message for each violation in a history; the list is empty if it is valid.

    Raises HistoryError for an unknown model, and SearchInconclusive if the search is too large.
    """
    if history.model == "list transactions":
        return [str(anomaly) for anomaly in check_appends(history.calls)]
    if history.model == "register transactions":
        return [str(anomaly) for anomaly in check_registers(history.calls, history.initial)]
    if history.model not in MODELS:
        raise HistoryError(f"no such model: {history.model}")
    found = check(MODELS[history.model], history.calls, history.initial)
    wrong = [] if found is None else [str(found)]
    if history.model == "lifecycles":
        wrong += find_double_transitions(history.calls, history.initial)
    return wrong
