"""Generation of Python code."""

from __future__ import annotations

from .effects import may_change
from .generate import Generated, GeneratedModule, generate
from .in_memory import load_in_memory, modules_of

__all__ = ["Generated", "GeneratedModule", "generate", "load_in_memory", "may_change", "modules_of"]
