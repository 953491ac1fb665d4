"""somac: the compiler for the cell language Soma (frontend → check/verify → codegen)."""

import sys

from somart.core.base.version import VERSION

__version__ = VERSION


# Under `python -m pdb -m somac`, this module is the only one that runs before the first prompt.
if sys.orig_argv[1:3] == ["-m", "pdb"]:
    from .pdb_breakpoints import allow_cell_files

    allow_cell_files()
