"""somac: the compiler for the cell language Soma (frontend → check/verify → codegen)."""

from somart.compat import AliasImporter
from somart.core.base.version import VERSION

from .compat import MOVED_MODULES

__version__ = VERSION

AliasImporter(__name__, MOVED_MODULES).install()
