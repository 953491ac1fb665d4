"""The `issue_token` builtin, which creates a bearer token as `[auth.jwt]` configures it."""

from __future__ import annotations

from ..context.call_context import UNDER_TEST
from ..errors import SomaError
from ..executor.app import current_app
from ..http.auth import passwords
from ..http.auth.secrets import MissingSecret
from ..values.value_types import Value
from .authentication import user_and_roles
from .clock import now


def issue_token(*args: Value) -> str:
    """Return a signed token that authenticates its bearer: `issue_token(user[, roles])`."""
    user, roles = user_and_roles("issue_token", args)
    app = current_app()
    if "jwt" not in app.spec.manifest.bearer_tokens:
        raise SomaError('issue_token needs `[auth.jwt]` with `secret = "env:NAME"` in soma.toml')
    if app.sessions.issue_token is None:  # there is no server, which would have loaded it
        from ..http.auth.tokens import load_issuer  # lazy: PyJWT is slow to import

        is_test = UNDER_TEST.get() or passwords.QUICK.get()
        try:
            app.sessions.issue_token = load_issuer(app.spec, for_tests=is_test).issue
        except MissingSecret as error:
            raise SomaError(str(error)) from error
    return app.sessions.issue_token(user, roles, now())
