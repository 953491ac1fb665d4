"""Finds the sessions that keep locks of `locks.py` for long, and ends those of vanished nodes.

The server's own timeout for idle transactions does not apply while a request is half sent.
"""

from ....core.errors import SomaError
from .connection import Pool, Statement

_LASTING_LOCKS = Statement("""
select classid::bigint << 32 | objid::bigint, bool_or(mode = 'ExclusiveLock')
from pg_locks left join pg_stat_activity using (pid)
where locktype = 'advisory' and coalesce(xact_start < now() - interval '0.1 s', true)
    and database = (select oid from pg_database where datname = current_database())
group by 1
""")

_END_STALLED = Statement("""
select pg_terminate_backend(pid) from pg_stat_activity
where datname = current_database() and usename = current_user and wait_event = 'ClientRead'
    and state_change < now() - interval '3 s' and pid in (
        select pid from pg_locks
        where locktype = 'advisory' and classid::bigint >> 16 = x'534F'::int
    )
""")


async def lasting_locks(pool: Pool) -> dict[int, bool]:
    """Return the locks that slow or prepared transactions hold or await. True means exclusive."""
    try:
        return dict((await pool.run(_LASTING_LOCKS))[0])
    except SomaError:
        return {}


async def end_stalled_sessions(pool: Pool) -> bool:
    """Return whether there were any."""
    try:
        return bool((await pool.run(_END_STALLED))[0])
    except SomaError:
        return False
