"""Makes the nodes that have this directory in PYTHONPATH give up on the database sooner."""

from somart.base import limits

limits.POSTGRES_SECONDS = 1.5
