"""How the jobs of a cell that may store secrets are kept from the disk and from operators."""

import re

from ..base.secret_text import mask_text
from ..errors import CONCEALED
from ..model.slot_properties import SlotRules, rules_of
from ..txn.outbox.job_failures import LOST_ACCESS
lazy from ..storage.readers import TableHandle
lazy from ..txn.cell import Cell

_WITHOUT_VALUES = re.compile(
    r"status(?: code)? \d{3}\b|no answer within [\d.]+ s|^cancelled$|the transaction is too large"
)
_HIDDEN_ERROR = "its message may hold encrypted data or a secret"


def outbox_rules(cell: Cell) -> SlotRules:
    """Return the rules of the table with a cell's jobs."""
    encrypted = cell.soma_secret_jobs == "encrypted" or any(
        rules_of(slot.props).encrypted for slot in cell.soma_slots.values()
    )
    has_secrets = bool(cell.soma_secret_jobs) or any(
        flow.secret or encrypted for flow in cell.soma_workflows
    )
    return SlotRules(
        persistent=True, encrypted=encrypted, transient=True, has_run_secrets=has_secrets
    )


def shown_error(outbox: TableHandle, message: str) -> str:
    """Return the error of a job or a step, or only its status if it may quote a secret."""
    if message in ("", CONCEALED, LOST_ACCESS) or not outbox.rules.has_run_secrets:
        return mask_text(message)
    return without_values(message)


def without_values(message: str) -> str:
    """Return the status or the timeout that an error names, without anything that it quotes."""
    return "; ".join([*_WITHOUT_VALUES.findall(message)[-1:], _HIDDEN_ERROR])
