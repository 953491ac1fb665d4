"""The parameters that several commands share, declared without a parser.

`soma` turns a `Parameter` into one of Typer, and a built package into one of argparse.
"""

from typing import Literal, NamedTuple

lazy from ..core.errors import SomaError
lazy from ..core.node.database_url import DatabaseUrl
lazy from ..core.node.store_choice import choose_store


class Parameter(NamedTuple):
    """An option, or without `flags` an argument. A command gets its value under `name`.

    If it is omitted, a "flag" is False, and any other is None.
    """

    name: str
    flags: tuple[str, ...]
    metavar: str | None
    help: str
    form: Literal["string", "path", "list", "flag"] = "string"
    is_required: bool = False


class UsageError(Exception):
    """A command line that makes no sense. `option` is the one at fault, if there is only one."""

    def __init__(self, message: str, option: str | None = None) -> None:
        super().__init__(message)
        self.option = option


def flag(name: str, description: str) -> Parameter:
    """Return an option that takes no value: `skip_rules` is `--skip-rules`."""
    return Parameter(name, (f"--{name.replace('_', '-')}",), None, description, "flag")


JSON = flag("json", "Print JSON.")
ADDRESS = Parameter("address", (), "HOST:PORT", "Bus or HTTP address, or URL.", is_required=True)
SECRET_FILE = Parameter("secret_file", ("--secret-file",), "FILE", "The cluster secret.")
TLS_CERT = Parameter("tls_cert", ("--tls-cert",), "FILE", "Client certificate for a bus with TLS.")
TLS_KEY = Parameter("tls_key", ("--tls-key",), "FILE", "The certificate's private key.")
TLS_CA = Parameter("tls_ca", ("--tls-ca",), "FILE", "The cluster's certificate authority.")
DATABASES = Parameter(
    "database",
    ("--database",),
    "URL",
    "PostgreSQL database (or SOMA_DATABASE_URL); repeat for each shard, in order.",
    "list",
)
KEY_FILE = Parameter("key_file", ("--key-file",), "FILE", "Key of [encrypted] slots.", "path")
USER = Parameter("user", ("--user",), "NAME", "Call as this user, under the access rules.")
ROLES = Parameter("role", ("--role",), "NAME", "A role of --user; may be repeated.", "list")
CLAIMS = Parameter("claims", ("--claims",), "JSON", "The claims of --user, as a JSON object.")
ANONYMOUS = flag("anonymous", "Call without a user, under the access rules.")


class StatedUser(NamedTuple):
    """The options `--user`, `--role` and `--claims`. With `--anonymous`, there is no name."""

    name: str | None
    roles: list[str]
    claims: str


def stated_user(
    user: str | None, roles: list[str] | None, claims: str | None, anonymous: bool
) -> StatedUser | None:
    """Return the caller that the options name, or None for the system. Raises UsageError."""
    if not user and (roles or claims or user is not None):
        raise UsageError("name the user who calls", "--user")
    if user and anonymous:
        raise UsageError("cannot be used with --user", "--anonymous")
    return StatedUser(user, roles or [], claims or "{}") if user or anonymous else None


def database_of(given: list[str] | None) -> DatabaseUrl | None:
    """Return the database of a command that runs no program. Raises UsageError."""
    try:
        return choose_store(None, database=given).database
    except SomaError as error:
        raise UsageError(str(error)) from None


def database_instead(given: list[str] | None, alternative: str, value: str | None) -> DatabaseUrl:
    """Return the database of `--database` or the variable, unless `value` contradicts it."""
    url = database_of(given)
    if url is None or value is not None:
        raise UsageError(f"pass either {alternative} or --database (or SOMA_DATABASE_URL)")
    return url
