"""The manifest `soma.toml`, read from the source file's folder into frozen records.

A missing file gives the defaults. A malformed file or a value of the wrong type is an error with a
line number. Unknown sections and keys are warnings with a suggestion. `verify` is passed on as
data for the verifier to interpret.

The annotations of each section declare its keys. They are validated one at a time, so that all
errors are reported.
"""

import math
import os
import re
import tomllib
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import field, replace
from difflib import get_close_matches
from ipaddress import ip_network
from pathlib import Path
from typing import Annotated, Any, NamedTuple, get_args, get_origin, get_type_hints

lazy import msgspec

from somart.core.base.byte_sizes import EXAMPLE, bytes_of
from somart.core.base.lazy_dataclass import Frozen
from somart.core.base.limits import CACHE_LEAST, HISTORY_KEEP
from somart.core.base.text_decoding import TextDecodingError, decode_text
lazy from somart.core.http.auth.secrets import is_reference
lazy from somart.core.http.auth.webhook_signatures import PLAIN, SCHEMES
lazy from somart.core.model.user_prefixes import is_reserved

from .frontend import manifest_file
from .frontend.diagnostics import Diagnostic, Severity
from .frontend.source import Source, Span
lazy from .frontend.syntax.foreign_syntax import hints

FILE_NAME = manifest_file.MANIFEST
SIZE_MAX = manifest_file.MANIFEST_BYTES
EDITION = "2028"
PORT_MAX = 65_535
REQUIREMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*\s*(?:$|[\[(<>=!~;@])")
REFERENCE = '"env:NAME" or "file:PATH"'


class Must(NamedTuple):
    """A constraint on a value of the right type. `be` completes "KEY must be …"."""

    be: str
    holds: Callable[[Any], object]


def _one_of(*choices: str) -> Must:
    return Must(" or ".join(f'"{choice}"' for choice in choices), choices.__contains__)


def _are_networks(texts: tuple[str, ...]) -> bool:
    try:
        return all(ip_network(text, strict=False) for text in texts)
    except ValueError:
        return False


Strings = tuple[str, ...]
_Names = Annotated[str | Strings | None, Must("non-empty", lambda names: names and all(names))]
Positive = Annotated[float | None, Must("a number above 0", lambda n: 0 < n < math.inf)]
Secret = Annotated[str | None, "a reference to a secret"]
Secrets = Annotated[tuple[str, ...] | None, "references to secrets"]
_Port = Annotated[int | None, Must(f"a port from 0 to {PORT_MAX}", lambda n: 0 <= n <= PORT_MAX)]
_Interval = Annotated[int, Must("at least 1 millisecond", lambda n: n >= 1)]
_CACHE = Must(
    f"a size of 1 MiB or more, like {EXAMPLE}", lambda s: (bytes_of(s) or 0) >= CACHE_LEAST
)
_SCHEME = Must('one word, such as "Token"', lambda s: re.fullmatch(r"[A-Za-z][A-Za-z0-9-]*", s))
_COOKIE_NAME = Must(
    'a letter followed by letters, digits, "_", "-" or "."',
    lambda name: re.fullmatch(r"[A-Za-z][A-Za-z0-9_.-]{0,99}", name),
)
_PREFIX = Must('a string that ends with "/"', lambda s: not s or s.endswith("/"))
_REQUIREMENTS = Must(
    'a list of requirements like "pillow>=10"', lambda texts: all(map(REQUIREMENT.match, texts))
)
_ClaimValues = dict[str, str | int | bool | tuple[str | int | bool, ...]] | None
_ALGORITHM = re.compile(r"[RPE]S(256|384|512)|EdDSA|Ed25519")
_ALGORITHMS = Must(
    'a list of asymmetric algorithms, such as ["PS256"]',
    lambda names: names and all(map(_ALGORITHM.fullmatch, names)),
)
_AUDIENCE = Must(
    "non-empty, or false for tokens that have none",
    lambda names: not names if isinstance(names, bool) else names and all(names),
)
_TYPE_NAMES: dict[object, str] = {
    _ClaimValues: 'a table of values or lists, with dotted names in quotes: { "a.b" = 1 }',
    dict[str, str | bool] | None: 'a table such as { email = "its_flag" } or { email = true }',
    str | Strings | bool | None: "a string, a list of strings or false",
    **dict.fromkeys((str, str | None), "a string"),
    **dict.fromkeys((int, int | None), "an integer"),
    float | None: "a number",
    **dict.fromkeys((bool, bool | None), "true or false"),
    str | Strings | None: "a string or a list of strings",
    Strings | None: "a list of strings",
    dict[str, str] | None: "a table of strings",
    dict: "a table",
    Strings: "a list of strings",
}


class PackageSection(Frozen):
    """`[package]`. `declared` is False if it has no name and the source file's stem is used.

    `import_name` names the Python package that is built from `entry`.
    """

    name: str = "app"
    version: str = "0.1.0"
    description: str = ""
    author: str = ""
    entry: str = "main.cell"
    declared: bool = False
    import_name: str = ""

    def package_of(self, stem: str) -> str:
        """Return what the package of the source file with this stem is named after."""
        return self.import_name if self.import_name and stem == Path(self.entry).stem else stem


def _excludes_project(directory: str) -> bool:
    """Return whether serving a directory would leave the sources and secrets unpublished."""
    path = Path(os.path.normpath(directory))
    return not path.is_absolute() and path.name not in ("", "..")


_FRONTEND = Must('a relative directory without soma.toml, such as "web/dist"', _excludes_project)


class ServeSection(Frozen):
    """`[serve]`.

    * `cors`: the allowed origins, or just "*".
    * `max_body`: the request body limit in bytes.
    * `timeout`: the seconds a client has to send a request or read a response.
    * `static`: a folder, relative to the source file.
    * `grace`: the seconds that in-flight requests get when a node stops.
    * `docs`: whether `/openapi.json` and `/docs` are served.
    * `proxies`: the addresses and networks in `trusted_proxies`.
    * `log_format`: "text" or "json".
    * `max_rows_read`: the rows that one transaction of a call may read.
    * `max_running`: the concurrent calls of each handler.
    * `queue_timeout`: the seconds that a call may wait for others.
    * `max_connections`: the open HTTP connections of a process, apart from streams.
    * `max_streams`: the open event streams of a process, and likewise its WebSockets.
    * `max_buffered`: the bytes that a process holds in memory for its clients.
    * `complete`: whether a deploy completes by itself ("auto") or only by a command ("manual").
    * `complete_after`: the seconds without another version after which it does so by itself.
    * `frontend`: the directory that is served at `/`, relative to soma.toml.
    """

    cors: Strings = ()
    max_body: Annotated[
        int | None, Must(f"at least 1, or a size like {EXAMPLE}", lambda n: n >= 1)
    ] = None
    timeout: Positive = None
    static: str | None = None
    host: str | None = None
    port: _Port = None
    grace: Positive = None
    docs: bool = True
    proxies: Annotated[Strings, Must("a list of addresses and networks", _are_networks)] = ()
    log_format: Annotated[str | None, _one_of("text", "json")] = None
    max_rows_read: Annotated[int | None, Must("at least 1", lambda n: n >= 1)] = None
    max_running: Annotated[int | None, Must("at least 1", lambda n: n >= 1)] = None
    queue_timeout: Positive = None
    max_connections: Annotated[int | None, Must("at least 1", lambda n: n >= 1)] = None
    max_streams: Annotated[int | None, Must("at least 1", lambda n: n >= 1)] = None
    max_buffered: Annotated[
        int | None, Must(f"at least 1, or a size like {EXAMPLE}", lambda n: n >= 1)
    ] = None
    complete: Annotated[str | None, _one_of("auto", "manual")] = None
    complete_after: Positive = None
    frontend: Annotated[str | None, _FRONTEND] = None


class AuthSection(Frozen):
    """`[auth]`. The session secret and the API keys are references: `env:NAME` or `file:PATH`."""

    secret: Secret = None
    old_secrets: Secrets = None
    keys: Secret = None
    session_hours: Positive = None
    session_max_hours: Positive = None
    session_cookie: Annotated[str | None, _COOKIE_NAME] = None
    secure_cookies: bool | None = None


class JwtSection(Frozen):
    """`[auth.jwt]`: the tokens that the program issues, valid for `hours`."""

    secret: Secret = None
    hours: Positive = None
    scheme: Annotated[str | None, _SCHEME] = None


class ProviderSection(Frozen):
    """The keys that say how an identity provider's claims become a caller."""

    user_claim: str | None = None
    roles_claim: str | Strings | None = None
    user_prefix: str | None = None
    shared_with: Strings | None = None
    claims: dict[str, str] | None = None
    require_claims: _ClaimValues = None
    reject_claims: _ClaimValues = None
    verified_claims: dict[str, str | bool] | None = None
    operator_role: str | None = None
    algorithms: Annotated[Strings | None, _ALGORITHMS] = None
    tenants: Strings | None = None
    allow_anonymous: bool | None = None
    allow_everyone: bool | None = None


class OidcSection(ProviderSection):
    """`[auth.oidc]`, or one `[[auth.oidc]]`: an identity provider whose tokens are accepted."""

    issuer: _Names = None
    audience: Annotated[str | Strings | bool | None, _AUDIENCE] = None
    audience_claim: str | None = None
    jwks_uri: str | None = None
    typ: _Names = None
    secret: Secret = None


class LoginSection(ProviderSection):
    """One `[auth.login.NAME]`: an identity provider through which users log in."""

    issuer: Annotated[str | None, Must("non-empty", bool)] = None
    client_id: Annotated[str | None, Must("non-empty", bool)] = None
    client_secret: Secret = None
    client_auth: Annotated[str | None, _one_of("client_secret_basic", "client_secret_post")] = None
    scopes: Strings | None = None
    redirect_uri: str | None = None
    userinfo: bool | None = None
    trusted_audiences: Strings | None = None


class HistorySection(Frozen):
    """`[history]`: how many transitions to `keep` for each entity, and for how many `days`."""

    keep: int | None = None
    days: Positive = None


class WebhookSection(Frozen):
    """One `[webhooks.NAME]`. `window` is in seconds, and `scheme` defaults to the name."""

    secret: Secret = None
    scheme: str | None = None
    header: str | None = None
    window: Positive = None


class ClusterSection(Frozen):
    """`[cluster]`. `intervals` are fields of the runtime's `ClusterConfig`, in milliseconds."""

    seeds: Strings = ()
    node_id: str | None = None
    intervals: tuple[tuple[str, int], ...] = ()


class PythonSection(Frozen):
    """`[python]`: the pip requirements of Python handlers, and the patterns of their files."""

    requires: Annotated[Strings, _REQUIREMENTS] = ()
    data: Strings = ()


class Manifest(Frozen):
    """The contents of `soma.toml`. `path` is None if the file does not exist."""

    path: Path | None = None
    states_edition: bool = False  # which confirms that data of an older edition may be opened
    package: PackageSection = PackageSection()
    serve: ServeSection = ServeSection()
    cluster: ClusterSection = ClusterSection()
    auth: AuthSection = AuthSection()
    python: PythonSection = PythonSection()
    history: HistorySection = HistorySection()
    jwt: JwtSection | None = None
    oidc: tuple[OidcSection, ...] = ()
    login: Mapping[str, LoginSection] = field(default_factory=dict)
    webhooks: Mapping[str, WebhookSection] = field(default_factory=dict)
    peers: Mapping[str, str] = field(default_factory=dict)
    dependencies: Mapping[str, Any] = field(default_factory=dict)
    verify: Mapping[str, Any] = field(default_factory=dict)
    storage: Mapping[str, Any] = field(default_factory=dict)
    cache: int | None = None  # `[storage] cache`, in bytes
    source: Source | None = None  # for locating diagnostics about `verify`


VERIFY_KEYS = frozenset(
    {"deadlock_free", "eventually", "never", "always", "after", "final", "fair", "ctl"}
)
DATA_KEYS = frozenset({"together", "at_most_one", "once", "possible"})
"""Keys valid only in the top-level `[verify]`: properties of data and of multiple entities."""
REQUIRE_PROOF = "require_proof"
"""The key of the top-level `[verify]` that makes every unproved data property a failure."""

INTERVALS = (
    "heartbeat_ms",
    "dead_ms",
    "forget_ms",
    "read_timeout_ms",
    "sync_interval_ms",
    "election_ms",
)
PROFILES: dict[str, dict[str, int]] = {"normal": {}, "fast": {"election_ms": 120}}
"""The default intervals for each `[cluster] profile`.

`fast` fails over within half a second, so disks and other workloads must never stall a node for
that long.
"""

_SECTIONS = (
    *("package", "serve", "auth", "cluster", "python", "history", "storage"),
    *("dependencies", "verify", "peers", "webhooks"),
)
_NO_ETCD = (
    "removed, since this version does not support etcd: first run `soma backup-etcd`, and restore "
    "that backup"
)
_DISTINCT_USERS = "set for all providers but one, since two of them may use the same `sub`"


def load_manifest(source_path: str | Path) -> tuple[Manifest, tuple[Diagnostic, ...]]:
    """Return the manifest for the main file `source_path`, and its diagnostics."""
    main = Path(source_path)
    path = main.parent / FILE_NAME
    try:
        with path.open("rb") as file:
            raw = file.read(SIZE_MAX + 1)
    except FileNotFoundError, NotADirectoryError:
        return Manifest(package=PackageSection(name=main.stem)), ()
    except OSError as error:
        return Manifest(path), (_unreadable(f"cannot read '{path}': {error.strerror}"),)
    if len(raw) > SIZE_MAX:
        return Manifest(path), (_unreadable(f"'{path}' is larger than {SIZE_MAX} bytes"),)
    try:
        text = decode_text(raw)
    except TextDecodingError as error:
        return Manifest(path), (_unreadable(f"'{path}' is not UTF-8 ({error})"),)
    return parse_manifest(text, path, main.stem)


def parse_manifest(text: str, path: Path, stem: str) -> tuple[Manifest, tuple[Diagnostic, ...]]:
    """Parse a manifest. `stem` is the package name if the manifest has none."""
    source = Source(str(path), text.replace("\r\n", "\n"))
    try:
        data = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        found = re.search(r" \(at (?:line (\d+), column (\d+)|end of document)\)$", str(error))
        message = str(error)[: found.start()] if found else str(error)
        offset = _offset(source, found)
        span = Span(source, offset, offset + 1)
        return Manifest(path, package=PackageSection(stem)), (
            Diagnostic("E270", Severity.ERROR, f"soma.toml: {message}", span),
        )
    root = _Table(source, [], "", data)
    return _manifest(root, path, stem), tuple(root.found)


def _unreadable(message: str) -> Diagnostic:
    return Diagnostic("E270", Severity.ERROR, message)


def _offset(source: Source, found: re.Match[str] | None) -> int:
    if found is None or found[1] is None:
        return len(source.text)
    return source.line_starts[int(found[1]) - 1] + int(found[2]) - 1


class _Table:
    """A TOML table that validates its values as they are read, and adds errors to `found`."""

    def __init__(
        self, source: Source, found: list[Diagnostic], name: str, data: dict[str, Any]
    ) -> None:
        self.source = source
        self.found = found
        self.name = name
        self.data = data

    def get(self, key: str, kind: Any, expected: str = "") -> Any:
        """Return a value of a declared type, or None if it is missing or invalid."""
        if key not in self.data:
            return None
        if kind in (Secret, Secrets):
            return self._secret(key, is_list=kind == Secrets)
        kind, *constraints = get_args(kind) if get_origin(kind) is Annotated else (kind,)
        try:
            value = msgspec.convert(self.data[key], kind)
        except msgspec.ValidationError:
            self.reject(key, expected or _TYPE_NAMES[kind])
            return None
        for must in constraints:
            if not must.holds(value):
                self.reject(key, must.be)
                return None
        return value

    def _secret(self, key: str, is_list: bool) -> str | tuple[str, ...] | None:
        value = self.data[key]
        items = value if is_list and isinstance(value, list) else [value]
        if all(isinstance(item, str) and is_reference(item) for item in items):
            return tuple(items) if is_list else items[0]
        self.reject_at_header(key, f"{REFERENCE}, never the secret itself")
        return None

    def table(self, key: str) -> _Table:
        """Return a nested table, which is empty if it is missing or invalid."""
        name = f"{self.name}.{key}" if self.name else key
        return _Table(self.source, self.found, name, self.get(key, dict) or {})

    def tables(self) -> dict[str, _Table]:
        """Return the nested tables by name, and reject any other value."""
        return {key: self.table(key) for key in self.data if self.get(key, dict) is not None}

    def read[Section: Frozen](
        self, section: type[Section], also: Collection[str] = (), /, **keys: str
    ) -> Section:
        """Return the table as a section, and warn about keys that are neither fields nor in `also`.

        `keys` maps a field to its key if the names differ, or to "" if the caller computes it.
        """
        if not self.data:
            return section()
        hints = get_type_hints(section, include_extras=True)
        names = {key: name for name in section.kinds if (key := keys.get(name, name))}
        self.reject_unknown({*names, *also})
        values = {name: self.get(key, hints[name]) for key, name in names.items()}
        return section(**{name: value for name, value in values.items() if value is not None})

    def reject(self, key: str, expected: str, unknown_name: str = "") -> None:
        """Report an invalid value, which may be the `unknown_name` of something."""
        name = f"`{key}` in [{self.name}]" if self.name else f"`{key}`"
        message, fix = f"soma.toml: {name} must be {expected}", f"correct {name} in soma.toml"
        error = Diagnostic("E271", Severity.ERROR, message, self._span(key), fix=fix)
        self.found.append(error.about(unknown_name))

    def reject_at_header(self, key: str, expected: str) -> None:
        """Report a missing or secret key. Only the table's header is shown, never the value."""
        message = f"soma.toml: `{key}` in [{self.name}] must be {expected}"
        fix = f"write `{key} = …` under [{self.name}]"
        self.found.append(Diagnostic("E271", Severity.ERROR, message, self._span(None), fix=fix))

    def report(
        self, code: str, key: str | None, message: str, fix: str, hint: str | None = None
    ) -> None:
        """Report an error at a key, or at the table's header."""
        span = self._span(key)
        self.found.append(Diagnostic(code, Severity.ERROR, message, span, fix=fix, hint=hint))

    def reject_unknown(self, known: Collection[str]) -> None:
        """Report each key that is not `known`, and suggest a similar one."""
        what, where = ("key", f" in [{self.name}]") if self.name else ("section", "")
        for key in (key for key in self.data if key not in known):
            near = get_close_matches(key, sorted(known), n=1)
            hint = f"did you mean '{near[0]}'?" if near else None
            fix = f"rename `{key}` to `{near[0]}`" if near else f"remove `{key}`{where}"
            self.report("W272", key, f"soma.toml: unknown {what} `{key}`{where}", fix, hint)

    def _span(self, key: str | None) -> Span:
        if key is not None and not self.name:
            return span_of_key(self.source, key, None)
        return span_of_key(self.source, self.name, key)


def _manifest(root: _Table, path: Path, stem: str) -> Manifest:
    root.reject_unknown((*_SECTIONS, "edition"))
    states_edition = _states_edition(root)
    auth, peers, storage = map(root.table, ("auth", "peers", "storage"))
    storage.reject_unknown(("provider", "config", "overrides", "cache"))
    cache = storage.get("cache", Annotated[str, _CACHE])
    webhooks = root.table("webhooks").tables()
    providers = _providers(auth)
    return Manifest(
        path=path,
        states_edition=states_edition,
        package=_package(root.table("package"), stem),
        serve=_serve(root.table("serve")),
        cluster=_cluster(root.table("cluster")),
        auth=auth.read(AuthSection, ("jwt", "oidc", "login")),
        jwt=None if auth.get("jwt", dict) is None else _with_secret(auth.table("jwt"), JwtSection),
        oidc=providers,
        login=_logins(auth.table("login"), providers),
        webhooks={name: _webhook(name, table) for name, table in webhooks.items()},
        python=root.table("python").read(PythonSection),
        history=_history(root.table("history")),
        peers={name: url for name, url in peers.data.items() if peers.get(name, str) is not None},
        dependencies=root.table("dependencies").data,
        verify=_verify(root.table("verify")),
        storage=storage.data,
        cache=None if cache is None else bytes_of(cache),
        source=root.source,
    )


def _states_edition(root: _Table) -> bool:
    """Return whether the manifest has `edition = "2028"`, and report any other edition."""
    package = root.data.get("package")
    section = "package" if isinstance(package, dict) and "edition" in package else ""
    edition = (root.data["package"] if section else root.data).get("edition")
    if edition in (None, EDITION):
        return edition is not None
    if edition == "2027":
        message = 'soma.toml: edition "2027" is no longer supported'
        fix = (
            "run `soma fix` of Soma 0.8 until it sets edition 2028; `soma explain upgrading` has"
            " the steps"
        )
    else:
        message = f"soma.toml: unknown edition {edition!r}"
        fix = f'remove `edition`, or write `edition = "{EDITION}"`'
    span = span_of_key(root.source, section, "edition")
    root.found.append(Diagnostic("E271", Severity.ERROR, message, span, fix=fix))
    return False


def _package(table: _Table, stem: str) -> PackageSection:
    package = table.read(PackageSection, ("authors", "edition"), declared="")
    declared = package.name == table.data.get("name") != ""
    return replace(package, name=package.name if declared else stem, declared=declared)


def _serve(table: _Table) -> ServeSection:
    if isinstance(origin := table.data.get("cors"), str):
        table.data["cors"] = [origin]
    for key in ("max_body", "max_buffered"):
        if isinstance(size := table.data.get(key), str):
            table.data[key] = bytes_of(size) or 0
    if table.data.get("types", "strict") != "strict":
        hint = hints()["removed-loose-types"]
        table.report("E271", "types", f"soma.toml: {hint.message}", "remove `types` from [serve]")
    return table.read(ServeSection, ("types",), proxies="trusted_proxies")


def _history(table: _Table) -> HistorySection:
    history = table.read(HistorySection)
    if history.keep is not None and history.keep > HISTORY_KEEP:
        limit = f"at most {HISTORY_KEEP:,} transitions are kept for each entity"
        message = f"soma.toml: `keep` in [history] is {history.keep:,}, but {limit}"
        fix = f"write `keep = {HISTORY_KEEP}`, and store a longer audit trail in a slot"
        table.report("W273", "keep", message, fix)
    return history


def _with_secret[Section: Frozen](table: _Table, section: type[Section]) -> Section:
    if "secret" not in table.data:
        table.reject_at_header("secret", REFERENCE)
    return table.read(section)


def _providers(auth: _Table) -> tuple[OidcSection, ...]:
    given = auth.get("oidc", dict | list[dict[str, Any]], "a table or a list of tables")
    listed = [given] if isinstance(given, dict) else given or ()
    tables = [_Table(auth.source, auth.found, "auth.oidc", data) for data in listed]
    if sum("user_prefix" not in table.data for table in tables) > 1:
        tables[-1].reject_at_header("user_prefix", _DISTINCT_USERS)
    audience = "the name of this API, or false if the tokens have none"
    providers = tuple(_provider(table, OidcSection, audience=audience) for table in tables)
    for at, table in enumerate(tables):
        _reject_shared_names(table, providers[at], providers[:at])
    return providers


def _reject_shared_names(
    table: _Table,
    provider: OidcSection | LoginSection,
    others: Iterable[OidcSection | LoginSection],
) -> None:
    """Report two providers whose prefixes are equal, or which the runtime cannot keep apart."""
    for other in others:
        short, long = sorted((provider.user_prefix or "", other.user_prefix or ""), key=len)
        overlap = long and long.startswith(short) and (short == long or not is_reserved(long))
        if overlap and not (_admits(provider, other) or _admits(other, provider)):
            message = f"soma.toml: two providers can both name users that begin with '{long}'"
            fix = "give each a `user_prefix` that ends in `:`, or name the other in `shared_with`"
            table.report("W409", None, message, fix)


def _admits(provider: OidcSection | LoginSection, other: OidcSection | LoginSection) -> bool:
    """Return whether another section may name the users of a provider."""
    own, others = (x if isinstance(x, tuple) else (x,) for x in (provider.issuer, other.issuer))
    return not {*own, *(provider.shared_with or ())}.isdisjoint(others)


def _logins(login: _Table, providers: tuple[OidcSection, ...]) -> dict[str, LoginSection]:
    if isinstance(login.data.get("issuer"), str):
        login.reject("issuer", "in a section that names the provider, such as [auth.login.google]")
        return {}
    sections: dict[str, LoginSection] = {}
    # A provider's logins and access tokens name the same users.
    issuers = {provider.user_prefix or "": provider.issuer for provider in providers}
    for name, table in login.tables().items():
        if not re.fullmatch(r"[A-Za-z0-9_-]+", name):
            login.reject(name, "named with letters, digits, _ and -, since it is part of a path")
        section = sections[name] = _provider(
            table, LoginSection, client_id="the registered client's id"
        )
        owner = issuers.setdefault(section.user_prefix or "", section.issuer)
        if section.issuer not in (owner if isinstance(owner, tuple) else (owner,)):
            table.reject_at_header("user_prefix", _DISTINCT_USERS)
        else:
            _reject_shared_names(table, section, [*providers, *sections.values()])
    return sections


def _provider[Provider: "ProviderSection"](
    table: _Table, section: type[Provider], **required: str
) -> Provider:
    for key, expected in {"issuer": "the provider's URL", **required}.items():
        if key not in table.data:
            table.reject_at_header(key, expected)
    provider = table.read(section)
    if provider.operator_role is not None and "*" in (provider.tenants or ()):
        table.reject("operator_role", 'omitted with `tenants = ["*"]`: any tenant can assign roles')
    return provider


def _webhook(name: str, table: _Table) -> WebhookSection:
    webhook = _with_secret(table, WebhookSection)
    if (scheme := webhook.scheme or name) not in SCHEMES:
        table.reject_at_header("scheme", f"one of {', '.join(SCHEMES)}")
    elif scheme == PLAIN and not webhook.header:
        table.reject_at_header("header", "the name of the header with the signature")
    return webhook


def _cluster(table: _Table) -> ClusterSection:
    others = ("profile", "engine", *INTERVALS)
    if table.data.get("engine") == "etcd":
        table.reject("engine", _NO_ETCD, unknown_name="etcd")
        return ClusterSection()  # its other keys are for `soma backup-etcd`
    table.get("engine", Annotated[str, _one_of("embedded")])
    cluster = table.read(ClusterSection, others, intervals="")
    defaults = PROFILES[table.get("profile", Annotated[str, _one_of(*PROFILES)]) or "normal"]
    intervals = defaults | {key: ms for key in INTERVALS if (ms := table.get(key, _Interval))}
    return replace(cluster, intervals=tuple(intervals.items()))


def _verify(table: _Table) -> dict[str, Any]:
    """Check the types in `[verify]` and `[verify.MACHINE]`. The verifier checks the names."""
    _check_properties(table)
    for key, value in table.data.items():
        if key not in VERIFY_KEYS and isinstance(value, dict):  # a state machine with that name
            _check_properties(table.table(key))
        elif key in ("at_most_one", "once", "possible"):
            table.get(key, Strings)
        elif key == REQUIRE_PROOF:
            table.get(key, bool, "a boolean")
    return table.data


def _check_properties(table: _Table) -> None:
    table.get("deadlock_free", bool, "a boolean")
    for key in ("eventually", "never", "always", "final"):
        table.get(key, Strings)
    for after in table.table("after").tables().values():
        after.get("eventually", Strings)
        after.get("never", Strings)
    formulas = table.table("ctl")
    for name in formulas.data:
        formulas.get(name, str, "a formula in quotes")
    fair = Must("a list of transitions, or of lists of transitions", lambda items: [] not in items)
    table.get("fair", Annotated[list[str | list[str]], fair], fair.be)


def span_of_key(source: Source, section: str, key: str | None) -> Span:
    """Return the span of a key by searching the source, since tomllib records no positions."""
    head = re.search(rf"^[ \t]*\[?\[{re.escape(section)}\]", source.text, re.M)
    start = head.end() if head else 0
    if head is None and key is not None and "." in section:  # an inline table
        above, _, last = section.rpartition(".")
        start = span_of_key(source, above, last).end
        inline = re.compile(rf"(?<![\w\"'-])({re.escape(key)})\s*=").search(source.text, start)
        if inline:
            return Span(source, *inline.span(1))
    if key is not None:
        pattern = rf"^[ \t]*(?:\[[^\]\n]*)?({re.escape(key)})\b"
        found = re.compile(pattern, re.M).search(source.text, start)
        if found:
            return Span(source, found.start(1), found.end(1))
    if head:
        return Span(source, head.end() - len(section) - 2, head.end())
    found = re.search(rf"^[ \t]*({re.escape(section)})\b", source.text, re.M)
    return Span(source, *(found.span(1) if found else (0, 0)))
