"""A running node may need its encryption key for the first time while another thread writes."""

from contextlib import closing
from threading import Thread

from somart.core.backends.sqlite.database import Database


def test_the_key_check_survives_the_rollback_of_a_concurrent_write(tmp_path):
    with closing(Database(tmp_path)) as database:
        unlocking = Thread(target=database.cipher)
        with database._lock:
            database._connection.execute("BEGIN IMMEDIATE")
            unlocking.start()
            unlocking.join(0.2)
            database._connection.execute("ROLLBACK")
        unlocking.join()
        assert database.proof() is not None
