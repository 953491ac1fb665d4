"""Checks for style problems and likely mistakes (`soma lint`)."""

from .findings import Lint
from .report import json_report, text_report
from .rules import lint

__all__ = ["Lint", "json_report", "lint", "text_report"]
