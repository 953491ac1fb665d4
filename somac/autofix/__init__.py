"""Automatic, unambiguous fixes to source code (`soma fix`)."""

from ..frontend.text_edits import Edit, apply_edits
from .fixes import Fix, find_fixes
from .token_rewrites import token_fixes

__all__ = ["Edit", "Fix", "apply_edits", "find_fixes", "token_fixes"]
