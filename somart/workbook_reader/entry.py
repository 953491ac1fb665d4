"""What the core uses to read a workbook."""

from .sheets import read_sheet

__all__ = ["read_sheet"]
