"""The manifest `soma.toml`, read from the source file's folder into frozen records.

A missing file gives the defaults. A malformed file or a value of the wrong type is an error with a
line number. Unknown sections and keys are warnings with a suggestion. `verify` and `models` are
passed on as data for their own tools to interpret.
"""

from __future__ import annotations

import math
import re
import tomllib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from somart.base.limits import HISTORY_KEEP
from somart.base.text_decoding import TextDecodingError, decode_text

from .frontend import editions
from .frontend.diagnostics import Diagnostic, Severity
from .frontend.lazy_dataclass import Frozen
from .frontend.source import Source, Span

FILE_NAME = editions.MANIFEST
SIZE_MAX = editions.MANIFEST_BYTES
PORT_MAX = 65_535
REQUIREMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*\s*(?:$|[\[(<>=!~;@])")
REFERENCE = '"env:NAME" or "file:PATH"'


class PackageSection(Frozen):
    """`[package]`. `declared` is False if it has no name and the source file's stem is used."""

    name: str = "app"
    version: str = "0.1.0"
    description: str = ""
    author: str = ""
    entry: str = "main.cell"
    declared: bool = False


class ServeSection(Frozen):
    """`[serve]`.

    * `cors`: the allowed origins, or just "*".
    * `max_body`: the request body limit in bytes.
    * `timeout`: the seconds a client has to send a request or read a response.
    * `static`: a folder, relative to the source file.
    * `types`: whether input is validated ("strict") or passed through ("loose").
    * `grace`: the seconds that in-flight requests get when a node stops.
    * `docs`: whether `/openapi.json` and `/docs` are served.
    * `proxies`: the addresses and networks in `trusted_proxies`.
    * `log_format`: "text" or "json".
    """

    cors: tuple[str, ...] = ()
    max_body: int | None = None
    timeout: float | None = None
    static: str | None = None
    host: str | None = None
    port: int | None = None
    types: str | None = None
    grace: float | None = None
    docs: bool = True
    proxies: tuple[str, ...] = ()
    log_format: str | None = None


class AuthSection(Frozen):
    """`[auth]`. The session secret and the API keys are references: `env:NAME` or `file:PATH`."""

    secret: str | None = None
    keys: str | None = None
    session_hours: float | None = None
    session_max_hours: float | None = None


class JwtSection(Frozen):
    """`[auth.jwt]`: the tokens that the program issues, valid for `hours`."""

    secret: str | None = None
    hours: float | None = None
    scheme: str | None = None


class OidcSection(Frozen):
    """`[auth.oidc]`: the identity provider whose tokens are accepted."""

    issuer: str | None = None
    audience: str | None = None
    user_claim: str | None = None
    roles_claim: str | None = None


class HistorySection(Frozen):
    """`[history]`: how many transitions to `keep` for each entity, and for how many `days`."""

    keep: int | None = None
    days: float | None = None


class WebhookSection(Frozen):
    """One `[webhooks.NAME]`. `window` is in seconds, and `scheme` defaults to the name."""

    secret: str | None = None
    scheme: str | None = None
    header: str | None = None
    window: float | None = None


class EtcdSection(Frozen):
    """The `endpoints` and `etcd_…` keys of `[cluster]`: the key prefix and paths of PEM files.

    The user name and password come from the environment, never from a file.
    """

    endpoints: tuple[str, ...] = ()
    prefix: str = ""
    ca: str = ""
    cert: str = ""
    key: str = ""


class ClusterSection(Frozen):
    """`[cluster]`.

    `intervals` are fields of the runtime's `ClusterConfig`, in milliseconds. `engine` is where
    strong cells store their memory: on the nodes ("embedded") or in "etcd".
    """

    seeds: tuple[str, ...] = ()
    node_id: str | None = None
    engine: str | None = None
    intervals: tuple[tuple[str, int], ...] = ()
    etcd: EtcdSection | None = None


class PythonSection(Frozen):
    """`[python]`: the pip requirements of Python handlers."""

    requires: tuple[str, ...] = ()


class ModelSection(Frozen):
    """`[agent]` or one `[models.NAME]`; `key` may hold `${ENV}`, which the runtime expands."""

    provider: str = "openai"
    model: str = ""
    url: str = ""
    key: str = ""
    retries: int = 3
    mock: str | None = None
    capabilities: tuple[str, ...] = ()


class ComputeSection(Frozen):
    """`[compute]`."""

    backend: str = "sequential"
    threads: int | None = None
    parallel: tuple[str, ...] = ()


@dataclass(frozen=True)
class Manifest:
    """The contents of `soma.toml`. `path` is None if the file does not exist."""

    path: Path | None = None
    package: PackageSection = PackageSection()  # noqa: RUF009 (frozen)
    serve: ServeSection = ServeSection()  # noqa: RUF009 (frozen)
    cluster: ClusterSection = ClusterSection()  # noqa: RUF009 (frozen)
    compute: ComputeSection = ComputeSection()  # noqa: RUF009 (frozen)
    auth: AuthSection = AuthSection()  # noqa: RUF009 (frozen)
    python: PythonSection = PythonSection()  # noqa: RUF009 (frozen)
    history: HistorySection = HistorySection()  # noqa: RUF009 (frozen)
    jwt: JwtSection | None = None
    oidc: OidcSection | None = None
    webhooks: Mapping[str, WebhookSection] = field(default_factory=dict)
    agent: ModelSection | None = None
    models: Mapping[str, ModelSection] = field(default_factory=dict)
    peers: Mapping[str, str] = field(default_factory=dict)
    dependencies: Mapping[str, Any] = field(default_factory=dict)
    verify: Mapping[str, Any] = field(default_factory=dict)
    storage: Mapping[str, Any] = field(default_factory=dict)
    cache: int | None = None  # `[storage] cache`, in bytes
    source: Source | None = None  # for locating diagnostics about `verify`


VERIFY_KEYS = frozenset(
    {"deadlock_free", "eventually", "never", "always", "after", "final", "fair", "ctl"}
)
DATA_KEYS = frozenset({"rules", "together", "at_most_one", "once", "possible"})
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

ENGINES = ("embedded", "etcd")
ETCD_KEYS = ("endpoints", "etcd_prefix", "etcd_ca", "etcd_cert", "etcd_key")
_SERVE = "cors max_body timeout static host port types grace docs trusted_proxies log_format"
KEYS: dict[str, frozenset[str]] = {
    "package": frozenset(
        {"name", "version", "description", "author", "authors", "entry", "edition"}
    ),
    "serve": frozenset(_SERVE.split()),
    "auth": frozenset({"secret", "keys", "session_hours", "session_max_hours", "jwt", "oidc"}),
    "cluster": frozenset({"seeds", "node_id", "engine", "profile", *ETCD_KEYS, *INTERVALS}),
    "compute": frozenset({"backend", "threads", "parallel"}),
    "agent": frozenset({"provider", "model", "url", "key", "retries", "mock", "capabilities"}),
    "python": frozenset({"requires"}),
    "history": frozenset({"keep", "days"}),
    "storage": frozenset({"provider", "config", "overrides", "cache"}),
}
OPEN = frozenset({"dependencies", "verify", "peers", "models", "webhooks"})
"""Sections that accept arbitrary keys."""
WEBHOOK_KEYS = frozenset({"secret", "scheme", "header", "window"})


def load_manifest(source_path: str | Path) -> tuple[Manifest, tuple[Diagnostic, ...]]:
    """Return the manifest for the main file `source_path`, and its diagnostics."""
    main = Path(source_path)
    path = main.parent / FILE_NAME
    try:
        with path.open("rb") as file:
            raw = file.read(SIZE_MAX + 1)
    except (FileNotFoundError, NotADirectoryError):
        return Manifest(package=PackageSection(name=main.stem)), ()
    except OSError as error:
        return Manifest(path), (
            _unlocated_error("E270", f"cannot read '{path}': {error.strerror}"),
        )
    if len(raw) > SIZE_MAX:
        return Manifest(path), (
            _unlocated_error("E270", f"'{path}' is larger than {SIZE_MAX} bytes"),
        )
    try:
        text = decode_text(raw)
    except TextDecodingError as error:
        return Manifest(path), (_unlocated_error("E270", f"'{path}' is not UTF-8 ({error})"),)
    return parse_manifest(text, path, main.stem)


def parse_manifest(text: str, path: Path, stem: str) -> tuple[Manifest, tuple[Diagnostic, ...]]:
    """Parse a manifest. `stem` is the package name if the manifest has none."""
    source = Source(str(path), text.replace("\r\n", "\n"))
    try:
        data = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        found = re.search(r" \(at (?:line (\d+), column (\d+)|end of document)\)$", str(error))
        message = str(error)[: found.start()] if found else str(error)
        place = _offset(source, found)
        span = Span(source, place, place + 1)
        return Manifest(path, PackageSection(stem)), (
            Diagnostic("E270", Severity.ERROR, f"soma.toml: {message}", span),
        )
    return _ManifestReader(source, data).manifest(path, stem)


def _unlocated_error(code: str, message: str) -> Diagnostic:
    return Diagnostic(code, Severity.ERROR, message)


def _offset(source: Source, found: re.Match[str] | None) -> int:
    if found is None or found[1] is None:
        return len(source.text)
    return source.line_starts[int(found[1]) - 1] + int(found[2]) - 1


def _is_transition_list(item: object) -> bool:
    texts = item if isinstance(item, list) and item else [item]
    return all(isinstance(text, str) for text in texts)


class _ManifestReader:
    """Extracts typed values from parsed TOML and collects diagnostics."""

    def __init__(self, source: Source, data: dict[str, Any]) -> None:
        self.source = source
        self.data = data
        self.found: list[Diagnostic] = []

    def manifest(self, path: Path, stem: str) -> tuple[Manifest, tuple[Diagnostic, ...]]:
        self._unknown_keys()
        self._check_edition()
        agent = self._table("agent")
        models = {
            name: self._model(f"models.{name}", table)
            for name, table in self._table("models").items()
            if self._check_type(table, dict, "models", name, "a table")
        }
        peers, history = self._table("peers"), self._table("history")
        keep = self._history_keep(history)
        manifest = Manifest(
            path=path,
            package=self._package(stem),
            serve=self._serve(),
            cluster=self._cluster(),
            compute=self._compute(),
            auth=self._auth(),
            jwt=self._jwt(),
            oidc=self._oidc(),
            webhooks=self._webhooks(),
            python=self._python(),
            history=HistorySection(keep=keep, days=self._positive("history", history, "days")),
            agent=self._model("agent", agent) if agent else None,
            models=models,
            peers={
                k: v for k, v in peers.items() if self._check_type(v, str, "peers", k, "a string")
            },
            dependencies=self._table("dependencies"),
            verify=self._verify(),
            storage=self._table("storage"),
            cache=self._cache(),
            source=self.source,
        )
        return manifest, tuple(self.found)

    def _check_edition(self) -> None:
        """Report an unknown edition. The loader reads a valid one, into `Program.edition`."""
        edition = editions.declared_edition(self.data)
        if edition is None or edition in editions.EDITIONS:
            return
        known = " or ".join(f'"{name}"' for name in editions.EDITIONS)
        message = f"soma.toml: unknown edition {edition!r}; this version of Soma supports {known}"
        fix = f'write `edition = "{editions.LATEST}"`, or upgrade Soma'
        span = span_of_key(self.source, "package" if "edition" not in self.data else "", "edition")
        self.found.append(Diagnostic("E271", Severity.ERROR, message, span, fix=fix))

    def _package(self, stem: str) -> PackageSection:
        table = self._table("package")
        get = self._getter("package", table)
        name = get("name", str, "a string", "")
        if not name and "name" not in table:
            message = f"soma.toml has no [package] name; '{stem}' is used"
            fix = f'add `name = "{stem}"` under [package]'
            self._warn("W271", message, span_of_key(self.source, "package", None), fix)
        return PackageSection(
            name=name or stem,
            version=get("version", str, "a string", "0.1.0"),
            description=get("description", str, "a string", ""),
            author=get("author", str, "a string", ""),
            entry=get("entry", str, "a string", "main.cell"),
            declared=bool(name),
        )

    def _serve(self) -> ServeSection:
        table = self._table("serve")
        get = self._getter("serve", table)
        timeout, grace = (self._positive("serve", table, key) for key in ("timeout", "grace"))
        cors = table.get("cors", [])
        max_body = get("max_body", int, "an integer", None)
        port = get("port", int, "an integer", None)
        types = get("types", str, "a string", None)
        if types not in (None, "strict", "loose"):
            self._mismatch("serve", "types", '"strict" or "loose"')
        log_format = get("log_format", str, "a string", None)
        if log_format not in (None, "text", "json"):
            self._mismatch("serve", "log_format", '"text" or "json"')
        if max_body is not None and max_body < 1:
            self._mismatch("serve", "max_body", "at least 1")
        if port is not None and not 0 <= port <= PORT_MAX:
            self._mismatch("serve", "port", f"a port from 0 to {PORT_MAX}")
        return ServeSection(
            cors=(cors,) if isinstance(cors, str) else self._strings("serve", table, "cors"),
            max_body=max_body,
            timeout=timeout,
            grace=grace,
            static=get("static", str, "a string", None),
            host=get("host", str, "a string", None),
            port=port,
            types=types,
            docs=get("docs", bool, "true or false", True),
            proxies=self._proxies(table),
            log_format=log_format,
        )

    def _cache(self) -> int | None:
        given = self._getter("storage", self._table("storage"))("cache", str, "a string", None)
        if given is None:
            return None
        from somart.base.byte_sizes import EXAMPLE, bytes_of
        from somart.base.limits import CACHE_LEAST  # lazy: few programs need the runtime here

        size = bytes_of(given)
        if size is None or size < CACHE_LEAST:
            self._mismatch("storage", "cache", f"a size of 1 MiB or more, like {EXAMPLE}")
            return None
        return size

    def _positive(self, section: str, table: dict[str, Any], key: str) -> float | None:
        """Return a duration, which must be positive, or None if it is missing or not a number."""
        value = table.get(key)
        if value is None or not self._check_type(value, (int, float), section, key, "a number"):
            return None
        if not 0 < value < math.inf:
            self._mismatch(section, key, "a number above 0")
        return float(value)

    def _history_keep(self, table: dict[str, Any]) -> int | None:
        keep: int | None = self._getter("history", table)("keep", int, "an integer", None)
        if keep is not None and keep > HISTORY_KEEP:
            limit = f"at most {HISTORY_KEEP:,} transitions are kept for each entity"
            self._warn(
                "W273",
                f"soma.toml: `keep` in [history] is {keep:,}, but {limit}",
                span_of_key(self.source, "history", "keep"),
                f"write `keep = {HISTORY_KEEP}`, and store a longer audit trail in a slot",
            )
        return keep

    def _proxies(self, table: dict[str, Any]) -> tuple[str, ...]:
        found = self._strings("serve", table, "trusted_proxies")
        try:
            for text in found:
                ip_network(text, strict=False)
        except ValueError:
            self._mismatch("serve", "trusted_proxies", "a list of addresses and networks")
            return ()
        return found

    def _auth(self) -> AuthSection:
        table = self._table("auth")
        return AuthSection(
            secret=self._reference("auth", table, "secret"),
            keys=self._reference("auth", table, "keys"),
            session_hours=self._positive("auth", table, "session_hours"),
            session_max_hours=self._positive("auth", table, "session_max_hours"),
        )

    def _auth_table(self, name: str, keys: Iterable[str]) -> dict[str, Any] | None:
        """Return `[auth.NAME]`, or None if it is missing, and report its unknown keys."""
        auth = self.data.get("auth")
        table = auth.get(name) if isinstance(auth, dict) else None
        if table is None or not self._check_type(table, dict, "auth", name, "a table"):
            return None
        for key in table:
            if key not in keys:
                self._unknown("key", key, f"auth.{name}", key, keys)
        return dict(table)

    def _jwt(self) -> JwtSection | None:
        section, table = "auth.jwt", self._auth_table("jwt", JwtSection.kinds)
        if table is None:
            return None
        if "secret" not in table:
            self._report_at_section(section, "secret", REFERENCE)
        scheme = self._getter(section, table)("scheme", str, "a string", None)
        if scheme is not None and not re.fullmatch(r"[A-Za-z][A-Za-z0-9-]*", scheme):
            self._mismatch(section, "scheme", 'one word, such as "Token"')
        secret = self._reference(section, table, "secret")
        return JwtSection(secret, self._positive(section, table, "hours"), scheme)

    def _oidc(self) -> OidcSection | None:
        section, table = "auth.oidc", self._auth_table("oidc", OidcSection.kinds)
        if table is None:
            return None
        for key, words in (("issuer", "the provider's URL"), ("audience", "the name of this API")):
            if table.get(key, "") == "":
                self._report_at_section(section, key, words)
        get = self._getter(section, table)
        return OidcSection(*(get(key, str, "a string", None) for key in OidcSection.kinds))

    def _webhooks(self) -> dict[str, WebhookSection]:
        found = {}
        for name, table in self._table("webhooks").items():
            if self._check_type(table, dict, "webhooks", name, "a table"):
                found[name] = self._webhook(f"webhooks.{name}", name, table)
        return found

    def _webhook(self, section: str, name: str, table: dict[str, Any]) -> WebhookSection:
        from somart.http.auth.webhook_signatures import PLAIN, SCHEMES

        for key in table:
            if key not in WEBHOOK_KEYS:
                self._unknown("key", key, section, key, WEBHOOK_KEYS)
        get = self._getter(section, table)
        scheme, header = get("scheme", str, "a string", None), get("header", str, "a string", None)
        if (scheme or name) not in SCHEMES:
            self._report_at_section(section, "scheme", f"one of {', '.join(SCHEMES)}")
        elif (scheme or name) == PLAIN and not header:
            self._report_at_section(section, "header", "the name of the header with the signature")
        if "secret" not in table:
            self._report_at_section(section, "secret", REFERENCE)
        return WebhookSection(
            secret=self._reference(section, table, "secret"),
            scheme=scheme,
            header=header,
            window=self._positive(section, table, "window"),
        )

    def _python(self) -> PythonSection:
        found = self._strings("python", self._table("python"), "requires")
        if all(REQUIREMENT.match(text) for text in found):
            return PythonSection(found)
        self._mismatch("python", "requires", 'a list of requirements like "pillow>=10"')
        return PythonSection()

    def _reference(self, section: str, table: dict[str, Any], key: str) -> str | None:
        """Return a reference to a secret.

        A literal secret is rejected. The diagnostic points at the section, so it is not echoed.
        """
        value = table.get(key)
        if value is None:
            return None
        # lazy: few programs need the runtime here
        from somart.http.auth.secrets import is_reference

        if isinstance(value, str) and is_reference(value):
            return value
        self._report_at_section(section, key, f"{REFERENCE}, never the secret itself")
        return None

    def _report_at_section(self, section: str, key: str, words: str) -> None:
        """Report a missing or secret key, showing only its section's header."""
        message = f"soma.toml: `{key}` in [{section}] must be {words}"
        fix = f"write `{key} = …` under [{section}]"
        span = span_of_key(self.source, section, None)
        self.found.append(Diagnostic("E271", Severity.ERROR, message, span, fix=fix))

    def _cluster(self) -> ClusterSection:
        table = self._table("cluster")
        get = self._getter("cluster", table)
        seeds = self._strings("cluster", table, "seeds")
        node_id = get("node_id", str, "a string", None)
        profile = get("profile", str, "a string", "normal")
        if profile not in PROFILES:
            self._mismatch("cluster", "profile", '"normal" or "fast"')
        intervals = dict(PROFILES.get(profile, {}))
        for key in INTERVALS:
            value = get(key, int, "an integer", None)
            if value is not None and value < 1:
                self._mismatch("cluster", key, "at least 1 millisecond")
            elif value is not None:
                intervals[key] = value
        engine = get("engine", str, "a string", None)
        if engine is not None and engine not in ENGINES:
            self._mismatch("cluster", "engine", '"embedded" or "etcd"')
        etcd = self._etcd(table) if engine == "etcd" else None
        return ClusterSection(seeds, node_id, engine, tuple(intervals.items()), etcd)

    def _etcd(self, table: dict[str, Any]) -> EtcdSection:
        get = self._getter("cluster", table)
        endpoints = self._strings("cluster", table, "endpoints")
        prefix = get("etcd_prefix", str, "a string", "")
        files = {name: get(f"etcd_{name}", str, "a string", "") for name in ("ca", "cert", "key")}
        if prefix and not prefix.endswith("/"):
            self._mismatch("cluster", "etcd_prefix", 'a string that ends with "/"')
        if bool(files["cert"]) != bool(files["key"]):
            self._mismatch("cluster", "etcd_cert", "given together with `etcd_key`")
        return EtcdSection(endpoints=endpoints, prefix=prefix, **files)

    def _compute(self) -> ComputeSection:
        table = self._table("compute")
        get = self._getter("compute", table)
        parallel = get("parallel", dict, "a table", {})
        handlers = self._strings("compute.parallel", parallel, "handlers")
        backend = get("backend", str, "a string", "sequential")
        return ComputeSection(backend, get("threads", int, "an integer", None), handlers)

    def _model(self, section: str, table: dict[str, Any]) -> ModelSection:
        get = self._getter(section, table)
        return ModelSection(
            provider=get("provider", str, "a string", "openai"),
            model=get("model", str, "a string", ""),
            url=get("url", str, "a string", ""),
            key=get("key", str, "a string", ""),
            retries=get("retries", int, "an integer", 3),
            mock=get("mock", str, "a string", None),
            capabilities=self._strings(section, table, "capabilities"),
        )

    def _verify(self) -> dict[str, Any]:
        """Check the types in `[verify]` and `[verify.MACHINE]`. `somac.verify` checks the names."""
        table = self._table("verify")
        self._verify_section("verify", table)
        for key in ("at_most_one", "once", "possible"):
            if not isinstance(table.get(key), dict):  # a table is a state machine with that name
                self._strings("verify", table, key)
        if not isinstance(table.get(REQUIRE_PROOF, False), dict):
            self._getter("verify", table)(REQUIRE_PROOF, bool, "a boolean", False)
        for name, section in table.items():
            if name not in VERIFY_KEYS and isinstance(section, dict):
                self._verify_section(f"verify.{name}", section)
        return table

    def _verify_section(self, section: str, table: dict[str, Any]) -> None:
        if "deadlock_free" in table:
            self._check_type(table["deadlock_free"], bool, section, "deadlock_free", "a boolean")
        for key in ("eventually", "never", "always", "final"):
            self._strings(section, table, key)
        after = table.get("after", {})
        if self._check_type(after, dict, section, "after", "a table"):
            for state, rules in after.items():
                if self._check_type(rules, dict, f"{section}.after", state, "a table"):
                    for key in ("eventually", "never"):
                        self._strings(f"{section}.after.{state}", rules, key)
        formulas = table.get("ctl", {})
        if self._check_type(formulas, dict, section, "ctl", "a table"):
            for name, formula in formulas.items():
                self._check_type(formula, str, f"{section}.ctl", name, "a formula in quotes")
        fair = table.get("fair", [])
        if not isinstance(fair, list) or not all(_is_transition_list(item) for item in fair):
            self._mismatch(section, "fair", "a list of arrows, or of lists of arrows")

    # --- typed access ----------------------------------------------------------------------------

    def _table(self, section: str) -> dict[str, Any]:
        value = self.data.get(section, {})
        return value if self._check_type(value, dict, section, None, "a table") else {}

    def _getter(self, section: str, table: dict[str, Any]) -> Callable[..., Any]:
        def get(key: str, kind: type, words: str, default: Any) -> Any:
            value = table.get(key, default)
            if key in table and not self._check_type(value, kind, section, key, words):
                return default
            return value

        return get

    def _strings(self, section: str, table: dict[str, Any], key: str) -> tuple[str, ...]:
        value = table.get(key, [])
        fits = isinstance(value, list) and all(isinstance(item, str) for item in value)
        if not fits:
            self._mismatch(section, key, "a list of strings")
            return ()
        return tuple(value)

    def _check_type(
        self,
        value: object,
        kind: type | tuple[type, ...],
        section: str,
        key: str | None,
        words: str,
    ) -> bool:
        if isinstance(value, kind) and (kind is bool or not isinstance(value, bool)):
            return True
        self._mismatch(section, key, words)
        return False

    def _mismatch(self, section: str, key: str | None, words: str) -> None:
        name = f"`{section}`" if key is None else f"`{key}` in [{section}]"
        message = f"soma.toml: {name} must be {words}"
        fix = f"write {words} for {name} in soma.toml"
        span = span_of_key(self.source, section, key)
        self.found.append(Diagnostic("E271", Severity.ERROR, message, span, fix=fix))

    def _unknown_keys(self) -> None:
        for section, value in self.data.items():
            if section not in KEYS and section not in OPEN and section != "edition":
                self._unknown("section", section, section, None, (*KEYS, *OPEN))
            elif section in KEYS and isinstance(value, dict):
                for key in value:
                    if key not in KEYS[section]:
                        self._unknown("key", key, section, key, KEYS[section])

    def _unknown(
        self, what: str, name: str, section: str, key: str | None, known: Iterable[str]
    ) -> None:
        import difflib  # only needed for errors

        near = difflib.get_close_matches(name, sorted(known), n=1)
        hint = f"did you mean '{near[0]}'?" if near else None
        where = f" in [{section}]" if key is not None else ""
        message = f"soma.toml: unknown {what} `{name}`{where}"
        fix = f"rename `{name}` to `{near[0]}`" if near else f"remove `{name}`{where}"
        self._warn("W272", message, span_of_key(self.source, section, key), fix, hint)

    def _warn(
        self, code: str, message: str, span: Span | None, fix: str, hint: str | None = None
    ) -> None:
        self.found.append(
            Diagnostic(code, Severity.WARNING, message, span, fix=fix, hint=hint, counted=False)
        )


def span_of_key(source: Source, section: str, key: str | None) -> Span:
    """Return the span of a key by searching the source, since tomllib records no positions."""
    head = re.search(rf"^[ \t]*\[{re.escape(section)}\]", source.text, re.M)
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
