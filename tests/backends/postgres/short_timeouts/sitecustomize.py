"""Makes the nodes that have this directory in PYTHONPATH give up on the database sooner.

With LOSSY_PEERS, they also forward calls over links that lose messages.
"""

import os

from somart.core.base import limits

limits.POSTGRES_SECONDS = 1.5
if seed := os.environ.get("LOSSY_PEERS"):
    from tests.backends.postgres.lossy_peers import install

    install(seed=seed)
