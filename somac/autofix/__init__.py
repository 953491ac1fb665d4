"""Automatic, unambiguous fixes to source code (`soma fix`)."""

from ..frontend.text_edits import Edit, apply_edits
from .fixes import Fix, find_fixes
from .foreign_syntax import explain, repair_foreign_syntax

__all__ = ["Edit", "Fix", "apply_edits", "explain", "find_fixes", "repair_foreign_syntax"]
