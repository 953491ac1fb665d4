"""Observes which `[enforced]` rules reject a transaction, on a model and on an ordinary node."""

from collections.abc import Callable
from typing import Any

from somart.core.executor.app import App
from somart.core.rules.incremental import Violation


def watch_rejections(app: App, note: Callable[[str], None]) -> None:
    """Pass `note` the name of each rule that rejects, also if a workflow catches that to abort."""
    if app.rules is None:
        return
    check = app.rules.check
    names = {rule.title: rule.name for cell in app.cells.values() for rule in cell.soma_rules}

    async def watched(*args: Any) -> None:
        try:
            await check(*args)
        except Violation as violation:
            note(names[violation.title])
            raise

    vars(app.rules).update(check=watched)
