"""Prints the code whose digests are stored with the data: that of workflows and of `each`.

    require n > 0 else "Empty"      →       require n > 0 else Empty

The text must stay as 0.9.0 printed it, even where that is not the syntax of the language.
"""

from .. import nodes as n
from .printer import ExpressionPrinter, is_name


class DigestPrinter(ExpressionPrinter):
    """Prints code on a single line, as the input of a digest."""

    def __init__(self, indent: None = None) -> None:
        super().__init__(indent)

    def _primary(self, expr: n.Expr) -> str:
        if isinstance(expr, n.RecordBuilder | n.Merge) and not expr.sugar:  # generated code
            return f"{expr.digest_name}({self.args(expr.args)})"
        return super()._primary(expr)

    def _assertion_word(self) -> str:
        return "ensure"

    def _reason(self, otherwise: str) -> str:
        return otherwise if is_name(otherwise) else super()._reason(otherwise)
