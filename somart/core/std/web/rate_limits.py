"""The builtin `reset_rate_limit`."""

from ...errors import SomaError, type_error
from ...http.access.rate_keys import counted_key
from ...model.rate_limits import RESET_BUILTIN, key_name, limits_to_reset
from ...txn.rate_counters import counter_id, declared_limits, reset
from ...txn.transaction import CURRENT, fetched
from ...values import Value
lazy from ...executor.app import current_app


async def reset_rate_limit(owner: Value, keys: Value, *_: Value) -> None:
    """Forget what the limits of a handler or cell have counted for some keys, at the commit."""
    if type(owner) is not str or type(keys) is not dict:
        raise type_error(f'write {RESET_BUILTIN}("login", {{ email }})')
    app, transaction = current_app(), CURRENT.get()
    try:
        limits = limits_to_reset(declared_limits(app.spec), owner, keys)
    except LookupError as error:
        raise type_error(f"{RESET_BUILTIN}: {error}") from None
    origin = transaction.cause and transaction.cause.origin
    claims = origin.claims if origin else None
    for limit in limits:
        if not (limit.only_failures or app.resets_rate_limits):  # as in `soma eval`
            raise SomaError(
                f"nodes remember the counts of '{owner}', since no handler calls {RESET_BUILTIN};"
                " add one that does"
            )
        key = counted_key(app, limit, lambda key: keys[key_name(key)], claims)
        if key is None:
            raise type_error(f"{RESET_BUILTIN}: a key must not be ()")
        counter = counter_id(limit, key)
        await fetched(reset, transaction, app.rate_counters, counter, app.engine.clock())
