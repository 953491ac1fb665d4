"""What all nodes of the syntax tree are."""

from __future__ import annotations

from dataclasses import field

from .lazy_dataclass import Frozen
from .source import NOWHERE, Span


class Node(Frozen):
    span: Span = field(default=NOWHERE, kw_only=True, compare=False, repr=False)
