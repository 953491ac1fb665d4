"""PostgreSQL as it is run in production: with a synchronous replica, behind PgBouncer, with TLS."""

import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

import psycopg
import pytest

from tests.backends.cluster_unit.authority import Authority
from tests.support.ports import free_port
from tests.support.postgres import PASSWORD, USER, Daemon, PostgresServer, server_directory, url_of
from tests.support.waiting import wait_until

PGBOUNCER = shutil.which("pgbouncer") or shutil.which("/usr/sbin/pgbouncer")


class ReplicatedServer:
    """A primary and its synchronous standby, which exchange their ports at each failover."""

    def __init__(self) -> None:
        self.primary = PostgresServer(wal_keep_size="64MB", synchronous_standby_names="*")
        self.standby = self._add_standby(free_port())
        self.ports = self.primary.port, self.standby.port

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.standby.close()
        self.primary.close()

    def _add_standby(self, port: int) -> PostgresServer:
        standby = PostgresServer(self.primary, port)
        self.primary.execute("comment on database postgres is ''")  # waits for the standby
        return standby

    def fail_over(self) -> None:
        """Kill the primary and promote the standby, whose commits wait for a new standby."""
        failed, self.primary = self.primary, self.standby
        failed.kill()
        failed.close()
        assert self.primary.execute("select pg_promote()") == [(True,)]
        self.standby = self._add_standby(failed.port)


@contextmanager
def pgbouncer(server: PostgresServer, clients: int = 500) -> Iterator[int]:
    """Run PgBouncer in transaction mode before a server, and give its port."""
    if PGBOUNCER is None:
        pytest.skip("no PgBouncer on this machine (Debian: apt-get install pgbouncer)")
    directory, port = server_directory(), free_port()
    (directory / "users").write_text(f'"{USER}" "{PASSWORD}"\n')
    (directory / "pgbouncer.ini").write_text(f"""
[databases]
* = host=127.0.0.1 port={server.port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = {directory / "users"}
pool_mode = transaction
server_tls_sslmode = prefer
server_round_robin = 1
server_login_retry = 1
max_client_conn = {clients}
""")

    def accepts() -> bool:
        with suppress(psycopg.OperationalError), psycopg.connect(url_of("postgres", port)):
            return True
        assert daemon.process.poll() is None, (directory / "log").read_text()
        return False

    # It has no handler for SIGQUIT, which a background job of a shell inherits as ignored.
    daemon = Daemon([PGBOUNCER, directory / "pgbouncer.ini"], directory / "log", "KILL")
    try:
        wait_until(accepts, "PgBouncer accepts connections")
        yield port
    finally:
        daemon.end(signal.SIGKILL)


def require_tls(server: PostgresServer, folder: Path) -> str:
    """Make a server reject unencrypted connections, and return the URL's parameters for it."""
    authority = Authority(folder, "authority")
    files = authority.node("127.0.0.1")
    for source, name in ((files.certificate, "server.crt"), (files.key, "server.key")):
        target = Path(shutil.copy(source, server.data / name))
        target.chmod(0o600)
        shutil.chown(target, server.data.owner())
    rules = server.data / "pg_hba.conf"
    rules.write_text(rules.read_text().replace("host ", "hostssl "))
    server.configure("ssl", "on")
    server.restart()
    return f"?sslmode=verify-full&sslrootcert={authority.file}"
