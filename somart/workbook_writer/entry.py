"""What the core uses to write a workbook."""

from .workbook import Workbook

__all__ = ["Workbook"]
