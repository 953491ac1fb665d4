"""Static checks. `check` runs all passes, in the order in which their diagnostics are printed."""

from .passes import check

__all__ = ["check"]
