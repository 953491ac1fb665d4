"""somac: the compiler for the cell language Soma (frontend → check/verify → codegen)."""

from somart.compat import AliasImporter

from .compat import MOVED_MODULES

__version__ = "0.3.0"

AliasImporter(__name__, MOVED_MODULES).install()
