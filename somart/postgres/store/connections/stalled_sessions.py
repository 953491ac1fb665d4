"""Ends the sessions of nodes that vanished with locks of `locks.py` held and a request half sent.

The server's own timeout for idle transactions applies only between requests.
"""

from __future__ import annotations

from ....core.errors import SomaError
from .connection import Pool, Statement

LOCK_TIMEOUT = "55P03"
"""The SQLSTATE of a statement that may have waited for such a session."""

_END_STALLED = Statement("""
select pg_terminate_backend(pid) from pg_stat_activity
where datname = current_database() and usename = current_user and wait_event = 'ClientRead'
    and state_change < now() - interval '3 s' and pid in (
        select pid from pg_locks
        where locktype = 'advisory' and classid::bigint >> 16 = x'534F'::int
    )
""")


async def end_stalled_sessions(pool: Pool) -> bool:
    """Return whether there were any."""
    try:
        return bool((await pool.run(_END_STALLED))[0])
    except SomaError:
        return False
