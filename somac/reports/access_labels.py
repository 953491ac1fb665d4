"""Compares a program with an access file of format 1, whose entries are labels.

Different conditions can have the same label, so this finds only some of the wider access.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..access.table_file import WRITE_COMMAND

if TYPE_CHECKING:
    pass

FIX = f"restrict it or, if it is intended, record it with `{WRITE_COMMAND}`"
LOSS_FIX = f"run `{WRITE_COMMAND}`, or that access could return unnoticed"
