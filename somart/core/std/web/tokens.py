"""The `issue_token` builtin, which creates a bearer token as `[auth.jwt]` configures it."""

from ... import parts
from ...base.pacing import walked
from ...context.call_context import UNDER_TEST
from ...errors import SomaError
from ...http.auth import passwords
from ...http.auth.secrets import MissingSecret, environment_of
from ...txn.sessions import reject_ambiguous_role
from ...txn.transaction import CURRENT
from ...txn.value_sources import observe
from ...values.value_types import Value
from ..times.clock import now_ms
from .authentication import given_claims, user_and_roles
lazy from ...executor.app import current_app

_RESERVED = frozenset({"iss", "sub", "aud", "exp", "nbf", "iat", "jti", "gen", "roles"})


def issue_token(*args: Value) -> str:
    """Return a signed bearer token: `issue_token(user[, roles[, claims]])`."""
    user, roles = user_and_roles("issue_token", args)
    reject_ambiguous_role("issue_token", roles)
    app, is_test = current_app(), UNDER_TEST.get() or passwords.QUICK.get()
    if "jwt" not in app.spec.manifest.bearer_tokens:
        raise SomaError('issue_token needs `[auth.jwt]` with `secret = "env:NAME"` in soma.toml')
    if app.sessions.issue_token is None:  # there is no server, which would have loaded it
        load_issuer = parts.load("tokens").load_issuer
        try:
            environment = None if is_test else environment_of(app.spec)
            app.sessions.issue_token = load_issuer(app.spec, environment, for_tests=is_test).issue
        except MissingSecret as error:
            raise SomaError(str(error)) from error
    issued = now_ms() // 1000
    own = {"iss": app.spec.name, "sub": user, "iat": issued, "exp": issued, "roles": list(roles)}
    given = given_claims(args, own)
    # Dropped rather than rejected, so that `req.claims` can be passed on to a fresh token.
    claims = {name: one for name, one in walked(given.items()) if name not in _RESERVED}
    if app.sessions.table is not None:
        session = app.sessions.start(CURRENT.get(), user, roles)
        claims["gen"] = session.generation
        if not is_test:  # or a login would repeat a token that was revoked in the same second
            claims["jti"] = observe("issue_token", lambda: f"{session.id:x}")
    return app.sessions.issue_token(user, roles, issued, claims)
