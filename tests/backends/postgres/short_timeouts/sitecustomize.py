"""Makes the nodes that have this directory in PYTHONPATH give up on the database sooner.

With LOSSY_PEERS, they also forward calls over links that lose messages.
"""

import os
import runpy
from pathlib import Path

from somart.core.base import limits

limits.POSTGRES_SECONDS = 1.5
if seed := os.environ.get("LOSSY_PEERS"):
    runpy.run_path(str(Path(__file__).parents[1] / "lossy_peers.py"))["install"](seed=seed)
