"""Cell EntryPages of pages.cell."""

from ._entry_pages_base import _EntryPagesBase
from ._somart import Value, handler, ops, std
from .types import Frame


class EntryPages(_EntryPagesBase):
    """cell EntryPages — pages.cell"""

    @handler("entry_frame", "req: Request", returns="Frame")
    async def entry_frame(self, req: Value) -> Frame:
        """on entry_frame(req: Request) — pages.cell"""
        return ops.typed(
            self.app.codecs.typed(
                std.merge(
                    {"name": "Notebook"}, std.with_entries(await self.app.Accounts.locale_of(req))
                ),
                "Frame",
                "result of 'entry_frame'",
            )
        )
