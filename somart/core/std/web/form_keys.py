"""The key with which a form takes effect once (design/web-pages.md)."""

import secrets

from ...txn.transaction import current_call
from ...validation.submission_keys import bound_key


def new_form_key() -> str:
    """Return a value for the hidden field `_key`, bound to the caller. Nothing is stored."""
    cause = current_call()
    caller = None if cause is None else cause.origin
    return bound_key(secrets.token_urlsafe(18), None if caller is None else caller.user)
