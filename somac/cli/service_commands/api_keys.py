"""`soma auth new`: generates an API key, prints it once and records its hash."""

from collections.abc import Sequence
from pathlib import Path

lazy from somart.core.http.auth import api_keys as known

from ..base.terminal import print_error, print_stderr, print_stdout


def new_key(user: str, roles: Sequence[str], keys: Path | None, claims: str | None = None) -> int:
    """Print a new key on stdout. Append its entry to the file `keys`, or print that on stderr."""
    if any(role in ("", "-") or "," in role for role in roles):
        print_error("a role needs a valid name, without a comma: repeat --role for several roles")
        return 1
    if known.NAME.fullmatch(user) is None:
        print_error(
            f"'{user}' is not a valid name: use up to 64 letters, digits and . _ @ -, "
            "starting with a letter or digit"
        )
        return 1
    if claims is not None and not known.are_claims(claims):
        print_error('--claims must be a JSON object, such as {"tenant": "acme"}')
        return 1
    shown, key = known.new_key(user, roles, (claims or "").strip())
    if keys is not None:
        try:
            known.add_to_file(keys, key)
        except (OSError, ValueError) as error:
            print_error(
                f"cannot add a key to '{keys}': {getattr(error, 'strerror', None) or error}"
            )
            return 1
    print_stdout(shown)
    print_stderr("store this key now; it will not be shown again")
    if keys is None:
        print_stderr(f"add this line to the file named by [auth] keys: {key.line()}")
    return 0
