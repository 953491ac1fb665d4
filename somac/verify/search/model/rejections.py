"""Observes the rejections by `[enforced]` rules that a program does not handle."""

from collections.abc import Callable
from functools import partial

from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.rules.incremental import Violation
from somart.core.txn.outcomes.caught_failures import error_of
from somart.core.values import Value


def rejecting_rule(app: App, error: BaseException) -> str | None:
    """Return the name of the rule whose rejection `error` is, or None for any other error."""
    if not isinstance(error, Violation):
        return None
    rules = (*cell.soma_rules for cell in app.cells.values())
    return next((rule.name for rule in rules if rule.title == error.title), None)


def watch_aborted_runs(app: App, note: Callable[[SomaError], None]) -> None:
    """Pass `note` each error for which a workflow aborts, although its transaction commits."""

    def watched(rejected: Callable[[Value, Value], None], run: Value, outcome: Value) -> None:
        note(error_of(outcome))
        rejected(run, outcome)

    if app.workflows is not None:
        for workflow in app.workflows.by_name.values():
            vars(workflow).update(rejected=partial(watched, workflow.rejected))
