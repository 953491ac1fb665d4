"""What operators see of the jobs and runs of a cell that may store secrets."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from ..errors import CONCEALED

if TYPE_CHECKING:
    from ..storage.readers import TableHandle
    from .app import App

_WITHOUT_VALUES = re.compile(r"status(?: code)? \d{3}\b|no answer within [\d.]+ s|^cancelled$")
_HIDDEN_ERROR = "its message may hold encrypted data or a secret"


def holds_secrets(app: App, outbox: TableHandle) -> bool:
    """Return whether the jobs in an outbox may have the secrets of a run, encrypted or not."""
    owners = (cell for cell, table in app.outboxes.items() if table is outbox)
    return any(x.secret or outbox.rules.encrypted for cell in owners for x in cell.soma_workflows)


def shown_error(app: App, outbox: TableHandle, message: str) -> str:
    """Return the error of a job or a step, or only its status if it may quote a secret."""
    if not message or message == CONCEALED or not holds_secrets(app, outbox):
        return message
    return "; ".join([*_WITHOUT_VALUES.findall(message)[-1:], _HIDDEN_ERROR])
