"""What the core uses to run `soma eval` and `soma import` on a node."""

from .bulk_import import import_bulk
from .evaluation import evaluate
from .row_import import import_rows

__all__ = ["evaluate", "import_bulk", "import_rows"]
