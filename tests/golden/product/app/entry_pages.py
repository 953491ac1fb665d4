"""Cell EntryPages of pages.cell."""

from ._entry_pages_base import _EntryPagesBase
from ._somart import handler, ops
from .types import Frame


class EntryPages(_EntryPagesBase):
    """cell EntryPages — pages.cell"""

    @handler("entry_frame", returns="Frame")
    def entry_frame(self) -> Frame:
        """on entry_frame() — pages.cell"""
        return ops.typed(
            self.app.codecs.typed({"name": "Notebook"}, "Frame", "result of 'entry_frame'")
        )
