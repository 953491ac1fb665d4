"""Counts the rows that a call reads."""

from somart import SomaError
from somart.core.jobs.transactions import transact
from somart.core.txn.transaction import CURRENT, fetched


async def rows_read(app, slot, operation, *args):
    """Return the rows that a write and its check read, and whether it is accepted."""

    async def body():
        transaction, bound = CURRENT.get(), getattr(app.Shop, slot)
        await fetched(getattr(getattr(bound, "local", bound), operation), *args)
        try:
            await app.rules.check(transaction)
        except SomaError:
            transaction.restart()
            return transaction.rows_read, False
        return transaction.rows_read, True

    return await transact(app, app.Shop, body)
