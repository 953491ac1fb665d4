"""The last step of every transaction in which an operator writes rows."""

from __future__ import annotations

from typing import Protocol

from ...txn.host import Host
from ...txn.transaction import CURRENT
from .edit_log import Author, EditLog
lazy from ...rules.registry import Rules


class EditedHost(Host, Protocol):
    """An app with its rules and its edit log."""

    rules: Rules | None
    edit_log: EditLog


async def finish_operator_write(
    app: EditedHost,
    author: Author,
    skips_rules: bool = False,
    override: str = "soma eval --write --skip-rules",
) -> None:
    """Check the rules that are not `[enforced]`, and record the changes.

    Raises SomaError, whose message names `override` as the way to skip that check.
    """
    transaction = CURRENT.get()
    if app.rules is not None:
        if not skips_rules:
            await app.rules.check_unenforced(transaction, override)
        app.rules.forget_unenforced(transaction, skips_rules)
    await app.edit_log.record(author)
