"""Bugs in how stored calls are carried out."""

from __future__ import annotations

import secrets
from typing import Any

from planting import Patch, mutant
from workloads import CAMPAIGNS

from somart.cluster.carrying import Carrying
from somart.running import dispatch

PAYMENTS = CAMPAIGNS["payments"].changes


@mutant("payments strong_payments", **PAYMENTS)
def asks_with_another_key(patch: Patch) -> None:
    """The other side cannot know a repetition."""
    patch.setattr(dispatch, "mark_of", lambda key: secrets.token_hex(4))


@mutant("strong_payments", **PAYMENTS)
def tells_what_has_been_told(patch: Patch) -> None:
    """Two nodes may tell the program what has come of one call."""

    def replace(place: Any, entry: Any, call: Any) -> bool:
        plain(place, entry, call)
        return True

    plain = dispatch._replace
    patch.setattr(dispatch, "_replace", replace)


@mutant("payments", **{**PAYMENTS, "faults": ("depart", "crash")})
def nobody_minds_the_calls_of_others(patch: Patch) -> None:
    """What a node has stored that is gone for good is forgotten."""
    patch.setattr(Carrying, "carries_out", lambda self, owner, node: node == self.me)
