"""What the core uses to read a workbook."""

from .sheets import is_unedited, read_sheet

__all__ = ["is_unedited", "read_sheet"]
