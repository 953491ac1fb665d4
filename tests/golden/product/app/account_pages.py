"""Cell AccountPages of pages.cell."""

from ._account_pages_base import _AccountPagesBase
from ._somart import handler, ops
from .types import Frame


class AccountPages(_AccountPagesBase):
    """cell AccountPages — pages.cell"""

    @handler("account_frame", returns="Frame")
    def account_frame(self) -> Frame:
        """on account_frame() — pages.cell"""
        return ops.typed(
            self.app.codecs.typed(
                {
                    "name": "Notebook",
                    "menu": [
                        self.app.Ui.link("Organisations", "/"),
                        self.app.Ui.link("Account", "/account"),
                    ],
                },
                "Frame",
                "result of 'account_frame'",
            )
        )
