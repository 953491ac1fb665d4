"""Copies the part of the runtime that a program can use into its package.

somart imports itself only relatively, so a copy works under any package name. The copy holds what
the package's entry points import, transitively, except that the walk stops at the boundary of each
`Feature` that the program does not use. A module on that boundary is replaced by a placeholder, so
that every import still resolves, for Python and for mypy (design/tooling.md).
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from importlib.util import find_spec, resolve_name
from pathlib import Path

from .templates import render

VENDORED_NAME = "_somart"
BACKENDS = ("single", "cluster", "postgres")

ENTRY_POINTS = ("api", "asgi", "client", "embedded", "node", "testing")
"""The runtime modules that the files of a generated package import."""
OPTIONAL_ENTRY_POINTS = {"enforced_rules": "executor.enforced_rules"}
"""The modules that only generated code imports, by the identifier under which it does."""

REQUIREMENTS = {
    "trio": "trio>=0.29",
    "apsw": "apsw>=3.45",
    "msgspec": "msgspec>=0.18",
    "httptools": "httptools>=0.6.3",
    "wsproto": "wsproto>=1.2",
    "sortedcontainers": "sortedcontainers>=2.4",
    "cryptography": "cryptography>=42",
    "starlette": "starlette>=1.7",
    "python_multipart": "python-multipart>=0.0.37",
    "anyio": "anyio>=4.1",
    "httpx": "httpx>=0.28",
    "re2": "google-re2>=1.1",
    "regex": "regex>=2024.4.16",
    "jwt": "PyJWT[crypto]>=2.10.1",
    "bcrypt": "bcrypt>=4.1",
    "argon2": "argon2-cffi>=23.1",
    "dotenv": "python-dotenv>=1.0",
    "zoneinfo": "tzdata>=2024.1",
}
"""The requirement that a package needs for each module that its runtime may import."""


@dataclass(frozen=True)
class Feature:
    """An optional part of the runtime.

    A program uses the feature if its generated code has one of the `markers` as an identifier or
    a slot property.
    `boundary` lists the modules through which the rest of the runtime enters the feature, each with
    the functions and classes that only programs with the feature call. If a vendored module imports
    anything else from them, other than a literal constant, the module is vendored after all.
    """

    markers: tuple[str, ...]
    boundary: Mapping[str, tuple[str, ...]]
    error: str
    """The message of the error that a placeholder raises if it is called."""
    backends: tuple[str, ...] = BACKENDS
    """The values of `--backend` with which the feature is available."""


FEATURES = (
    Feature(
        markers=("ScaleSpec", "EtcdSpec"),
        backends=("cluster",),
        boundary={
            "storage.range_reads": ("RangeBound", "RangeRead"),
            "backends.eventual.replicated_memory": ("ReplicatedStore",),
            "backends.eventual.standalone_import": (
                "quarantine_database",
                "row_checksum",
                "version_row",
            ),
            "protocols.replica.key_versions": ("encode_version",),
            "cluster.bootstrap": ("ClusterNode",),
            "cluster.data_preflight": ("DataPreflight",),
            "cluster.log_purge": ("await_replication", "purge_before_stop", "purge_logs"),
            "cluster.online_backup": ("member_backup", "recovery_backup"),
            "cluster.peer_errors": ("fetch_peer_errors",),
            "cluster.quorum_loss_recovery": (
                *("recovery_rejection_reason", "restore_recovery_backup", "write_recovery_backup"),
            ),
            "cluster.membership.cluster_id": ("ClusterIdentity",),
            "cluster.membership.member_table": (),
            "backends.eventual.replica_state": ("SystemRows", "entry_of_write", "from_wire"),
            "backends.eventual.version_table": ("VersionInfo", "VersionSnapshot"),
        },
        error=(
            "the data directory belongs to a cluster node, but this package has no cluster support "
            "because no cell has a `scale` section: build it with `--runtime shared`, or restore a "
            "backup of the cluster into an empty directory"
        ),
    ),
    Feature(
        markers=("ScaleSpec", "soma_shareable"),
        backends=("postgres",),
        boundary={
            "http.dashboard.signed_commands": ("SignedCommands", "command_of"),
            "node.database_backend": ("DatabaseBackend",),
            "node.database_node": ("DatabaseNode", "DatabaseSettings"),
            "node.workers.supervisor": ("Supervisor",),
            "node.workers.worker": ("Worker",),
        },
        error=(
            "this package cannot use PostgreSQL, which stores the memory of cells with `scale`: "
            "add `scale { replicas: 1 }` to the cells with persistent memory, and rebuild it"
        ),
    ),
    Feature(
        markers=("ScaleSpec", "EtcdSpec", "SharedSlot", "soma_shareable"),
        boundary={"txn.async_slot": ("SharedSlot",)},
        error="this package has no shared slots because no cell has a `scale` section",
    ),
    Feature(
        markers=(),
        boundary={"executor.evaluation": ("evaluate",)},
        error="this package has no compiler: build it with `soma build --eval`",
    ),
    Feature(
        markers=(),
        boundary={"executor.row_import": ("import_rows",)},
        error="this package cannot import data: build it with `soma build --eval`",
    ),
    Feature(
        markers=(),
        boundary={"txn.released_queries": ("released_index", "released_query")},
        error="this package cannot run code that an earlier version has generated",
    ),
    Feature(
        markers=("EtcdSpec",),
        backends=("cluster",),
        boundary={
            "backends.etcd.engine": ("EtcdBackend",),
            "backends.etcd.settings": ("EtcdOptions", "etcd_options_of"),
        },
        error='this package has no etcd support: set `[cluster] engine = "etcd"` and rebuild it',
    ),
    Feature(
        markers=("shard",),
        boundary={"backends.sharded.store": ("ShardedStore",)},
        error="this package cannot use several databases because its program has no `shard`",
    ),
    Feature(
        markers=("call_python",),
        boundary={"executor.python": ("call_python",)},
        error="this package cannot run Python handlers because its program declares none",
    ),
    Feature(
        markers=("soma_loops", "preempt"),
        boundary={"executor.time_slicer": ("TimeSlicer",), "txn.preempt": ()},
        error="this package cannot preempt handlers because its program has no loop",
    ),
    Feature(
        markers=("soma_migrations",),
        boundary={
            "migrations.coordinator": ("Migrations",),
            "migrations.runner": ("run_migrations", "run_offline"),
            "migrations.reader": ("MigratingReader",),
            "schema.migrated": ("PendingMigrations",),
        },
        error="this package cannot run migrations because its program has no edition",
    ),
    Feature(
        markers=("edition",),
        boundary={"schema.other_versions": ("OtherVersions",)},
        error="this package does not track other versions because its program has no edition",
    ),
    Feature(
        markers=("rewrites",),
        boundary={"migrations.rewrites": ("rewrite_passes",)},
        error="this package cannot rewrite keys because no migration of its program does",
    ),
    Feature(
        markers=("soma_rules", "unique", "constraint"),
        boundary={
            "model.rule_spec": ("RulePart", "RuleRead", "RuleSpec"),
            "rules.condition": ("Condition",),
            "rules.registry": ("Rules",),
            "schema.validation": ("Validation",),
        },
        error="this package cannot validate constraints because its program declares none",
    ),
    Feature(
        markers=("SettingSpec", "env_reference"),
        boundary={"validation.settings": ("Settings", "load_settings", "secret_variable")},
        error="this package has no settings because its program declares none",
    ),
    Feature(
        markers=("soma_policies",),
        boundary={"model.policy_spec": ("PolicySpec",), "policies.registry": ("Policies",)},
        error="this package has no row policies because its program declares none",
    ),
    Feature(
        markers=("via", "cascades"),
        boundary={"rules.references": ("Cascades", "Referrers")},
        error="this package has no foreign keys because its program declares none",
    ),
    Feature(
        markers=("rule",),
        boundary={"rules.assumptions": ("certified_assumptions", "checks_of")},
        error="this package has no proofs to validate because its program has no rule",
    ),
    Feature(
        markers=("native",),
        boundary={"std.native": ()},
        error="this package cannot run `[native]` handlers because its program declares none",
    ),
    Feature(
        markers=("regex_count", "regex_match", "regex_replace"),
        boundary={"std.native.patterns": ("regex_count", "regex_match", "regex_replace")},
        error="this package has no regular expressions because its program uses none",
    ),
    Feature(
        markers=("soma_stores",),
        boundary={
            "executor.job_binding": ("find_handler", "missing_for"),
            "executor.job_arguments": ("JobArguments",),
            "schema.job_changes": ("job_differences",),
            "jobs.dispatcher": ("JobDispatcher", "JobOwnership"),
            "jobs.job_admin": ("drop", "drop_pending", "list_jobs", "retry_jobs"),
            "txn.job_status": (
                "is_key_taken",
                "purged_status",
                "status_of",
                "status_row",
                "take_key",
                "unique_key",
            ),
            "txn.job_due_time": ("due_at",),
            "txn.job_outbox": (
                *("outbox_indexes", "Job", "cancel", "decode_job"),
                *("enqueue_job", "failed_jobs", "job_entry", "job_id_of", "overdue_jobs"),
            ),
        },
        error="this package cannot run jobs because its program enqueues none",
    ),
    Feature(
        markers=("soma_streams",),
        boundary={
            "executor.progress_streams": ("ProgressStreams",),
            "http.progress_follower": ("ProgressFollower",),
            "txn.progress_log": ("purged_event",),
        },
        error="this package has no progress streams because its program uses none",
    ),
    Feature(
        markers=("ws",),
        boundary={
            "http.websocket": ("SocketServer",),
            "asgi.websocket_session": ("AsgiSocketSession",),
        },
        error="this package has no WebSocket server because its program has no `on ws`",
    ),
    Feature(
        markers=("std.sse", "_sse", "call_python", "soma_streams", "ws"),
        boundary={
            "http.sse": ("EventStream",),
            "http.stream_access": ("StreamAccess",),
            "http.event_access": ("AccessCheck", "EventAccess", "EventFilter"),
            "asgi.stream_relay": ("StreamRelay",),
        },
        error="this package has no event streams because its program returns none",
    ),
    Feature(
        markers=("http_route",),
        boundary={
            "http.route_table": ("Endpoint", "RouteMatch", "RouteTable"),
            "http.oauth": ("is_token_endpoint", "token_form"),
        },
        error="this package has no route table because its program declares no routes",
    ),
    Feature(
        markers=("error_handler",),
        boundary={"http.error_handler": ("shape_error",)},
        error="this package cannot call an `[error_handler]` because its program declares none",
    ),
    Feature(
        markers=("bearer_tokens",),
        boundary={"http.auth.tokens": ("BearerTokens", "load_issuer", "load_tokens")},
        error="this package cannot use bearer tokens because its soma.toml configures none",
    ),
    Feature(
        markers=(
            *("former_names", "field_defaults", "stored_states", "soma_migrations"),
            *("soma_stores", "decimals", "strict_types", "sum_types"),
        ),
        boundary={
            "txn.translation": ("RowTranslation", "Translator"),
        },
        error="this package cannot translate rows because its types have no `was` or default",
    ),
    Feature(
        markers=("strict_types", "tuple_key", "constraint"),
        boundary={
            "rules.type_check": ("TypeCheck",),
            "txn.typed_key_slot": ("TypedKeySlot",),
            "validation.constraints": ("ConstrainedType", "implies"),
        },
        error="this package has no constraints or typed keys because its program declares none",
    ),
    Feature(
        markers=("sum_types", "edition"),  # with an edition, also those of other versions
        boundary={"validation.sum_types": ("SumType",)},
        error="this package has no sum types because its program declares none",
    ),
    Feature(
        markers=("pattern_constraint",),
        boundary={"validation.patterns": ("pattern_test",)},
        error="this package cannot match patterns because no type of its program has one",
    ),
    Feature(
        markers=("every", "after"),
        boundary={
            "jobs.timers": (
                *("TimerGate", "TimerSchedule", "apply_decision", "begin"),
                *("decide_timer", "run_timers", "schedule_of"),
            ),
            "jobs.resumable_runs": ("Block", "ResumableRuns"),
            "jobs.timer_state": ("TimerDueTimes",),
            "executor.timer_tables": ("create_timer_tables",),
            "model.calendar_schedule": ("Calendar",),
        },
        error="this package cannot run timers because its program declares none",
    ),
    Feature(
        markers=("has_external_calls",),
        boundary={"node.doubles": ("Doubles",)},
        error="this package has no test doubles because its program makes no external call",
    ),
    Feature(
        markers=("std.http_get", "std.http_post", "std.http_request"),
        boundary={"node.http_doubles": ("describe_request", "mock_client", "response_of")},
        error="this package cannot stub requests because its program sends none",
    ),
    Feature(
        markers=("evict",),
        boundary={
            "backends.tables.eviction": ("EvictionOrder", "Victims"),
            "txn.eviction_cursor": ("EvictionCursor",),
        },
        error="this package cannot evict entries because no slot of its program does",
    ),
    Feature(
        markers=("std.check_password",),
        boundary={"http.auth.imported_hashes": ("check_cost", "verify_imported")},
        error="this package cannot verify passwords because its program checks none",
    ),
    Feature(
        markers=("auth",),
        boundary={"http.auth.api_keys": ("ApiKeyStore", "keys_in_file", "parse_keys")},
        error="this package has no API keys because its soma.toml configures none",
    ),
    Feature(
        markers=("webhooks",),
        boundary={"http.auth.webhook_signatures": ("WebhookVerifier",)},
        error="this package cannot verify webhooks because its soma.toml configures none",
    ),
    Feature(
        markers=("indexes", "unique", "soma_stores", "after"),
        boundary={
            "backends.tables.indexes": ("IndexStorage", "TableIndexes"),
            "backends.sqlite.index_tables": ("IndexTables",),
            "model.index_spec": ("IndexSpec", "parse_index"),
            "storage.index_entries": ("ChangedEntries",),
            "storage.indexes": ("Index", "index_of"),
            "storage.index_ranges": ("IndexPage", "IndexRange"),
            "txn.slot_index": ("SlotIndex",),
            "backends.tables.index_read": ("IndexRead", "read_page"),
        },
        error="this package has no indexes because no query of its program uses one",
    ),
    Feature(
        markers=("int_keys",),
        boundary={"txn.int_slot": ("IntSlot",)},
        error="this package has no Int keys because its program uses none",
    ),
    Feature(
        markers=("std.query", "tuple_key"),
        boundary={
            "model.query": ("Columns", "Comparison", "key_columns"),
            "txn.key_ranges": ("KeyBounds", "string_bounds"),
            "txn.tuple_slot": ("TupleSlot",),
        },
        error="this package has no key ranges or tuple keys because its program uses none",
    ),
    Feature(
        markers=("std.query",),
        boundary={"txn.slot_queries": ("SlotQueries",)},
        error="this package cannot query slots because its program has no query",
    ),
    Feature(
        markers=("in_steps", "SlotRows"),
        boundary={
            "executor.each_runner": ("run_batches",),
            "txn.slot_rows": ("SlotRows",),
            "values.each_steps": ("Steps", "resumable", "within", "within_async"),
        },
        error="this package cannot run batches because its program has no `each`",
    ),
    Feature(
        markers=("unique",),
        boundary={
            "txn.unique_fields": ("UniqueFields", "field_path", "unique_values"),
            "rules.unique_check": ("UniqueCheck",),
        },
        error="this package cannot enforce `unique` because no slot of its program declares it",
    ),
    Feature(
        markers=("MachineDecl",),
        boundary={
            "txn.entity_state_machine": (
                *("Machine", "MachineDecl", "timed_states", "volatile_machines"),
            ),
            "http.dashboard.machine_diagram": ("machine_svg",),
            "jobs.state_timeouts": ("StateTimeout",),
            "backends.history.entity_history": ("EntityRecords",),
            "backends.history.history_rows": (),
            "backends.postgres.entities": ("PostgresEntities",),
            "backends.history.write_buffer": ("HistoryBuffer",),
        },
        error="this package cannot run state machines because its program declares none",
    ),
)
"""Each module of the standard library is a feature too: see `_library_features`."""

_LOCAL_STORAGE = Feature(
    markers=(),
    boundary={"node.embedded_backend": ("EmbeddedBackend", "open_data_directory")},
    error=(
        "this package was built with `--backend postgres` and needs a database: pass --database "
        "or set SOMA_DATABASE_URL, or rebuild it with another `--backend`"
    ),
)
"""Every program can use a data directory, so only `--backend postgres` omits this feature."""

_BACKEND_USES = {
    "cluster": "run in a cluster or open a cluster node's data",
    "postgres": "use PostgreSQL",
}

_ASSET_SUFFIXES = (".html", ".css", ".js", ".sql")

# Parsing the whole runtime with `ast` would double the time of a build.
_IMPORT = re.compile(r"^ *(?:from ([\w.]+) import (\([^)]*\)|.+)|import ([\w.]+))", re.MULTILINE)
_IMPORTED_NAME = re.compile(r"(?:^|[(,])\s*(\w+)")
_COMMENT = re.compile(r"#.*")

_ANY_ALLOWED = """

# This copy imports placeholders, whose type is Any.
# mypy: warn-return-any=False, warn-unused-ignores=False
"""


@dataclass(frozen=True)
class VendoredRuntime:
    """The runtime of one package: its files by path inside the package, and what they require."""

    files: dict[str, str]
    requirements: tuple[str, ...]
    has_postgres: bool


def runtime_folder() -> Path:
    """Return the folder of the installed runtime; raise `RuntimeError` if there is none."""
    spec = find_spec("somart")
    if spec is None or spec.origin is None:
        raise RuntimeError("the runtime somart is not installed beside somac")
    return Path(spec.origin).parent


def vendor_runtime(
    modules: Iterable[str],
    whole: bool = False,
    backend: str | None = None,
    also: Iterable[str] = (),
) -> VendoredRuntime:
    """Return the runtime for the program whose generated modules have these sources.

    The `whole` runtime includes the features that the program does not use. A `backend` excludes
    the other backends. `also` names further entry points.
    """
    root = runtime_folder()
    identifiers = {name for source in modules for name in _identifiers(source)}
    features = () if whole else (*FEATURES, *_library_features(root))
    unused = [one for one in features if identifiers.isdisjoint(one.markers)]
    walk = _ImportWalk(root, [*unused, *(_other_backends(backend) if backend else ())])
    optional = [one for name, one in OPTIONAL_ENTRY_POINTS.items() if whole or name in identifiers]
    for module in (*ENTRY_POINTS, *optional, *also):
        walk.include(module)
    files = {f"{VENDORED_NAME}/{path}": text for path, text in sorted(walk.files())}
    needed = tuple(line for module, line in REQUIREMENTS.items() if module in walk.libraries)
    return VendoredRuntime(files, needed, "psycopg" in walk.libraries)


def _other_backends(backend: str) -> Iterator[Feature]:
    """Yield the features that `--backend` excludes, with errors that name the option."""
    if backend == "postgres":
        yield _LOCAL_STORAGE
    for feature in FEATURES:
        if backend not in feature.backends:
            needed = feature.backends[0]
            error = (
                f"this package was built with `--backend {backend}` and cannot "
                f"{_BACKEND_USES[needed]}: rebuild it with `--backend {needed}`"
            )
            yield replace(feature, error=error)


def _identifiers(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(value=ast.Name(id="std"), attr=name):
                yield f"std.{name}"
            case ast.keyword(arg="variants", value=ast.Dict(keys=[_, *_])):
                yield "sum_types"
            case ast.Constant(value=str(word)) if re.fullmatch(r"env:\S+", word):
                yield "env_reference"
            case ast.Constant(value=str(declared)) if " [" in declared:
                yield "constraint"
                yield from ["pattern_constraint"] * ('pattern("' in declared)
            case ast.Name(id=name) | ast.Attribute(attr=name) | ast.keyword(arg=str(name)):
                yield name
            case ast.Call(
                func=ast.Name(id="Prop" | "RuleSpec"), args=[ast.Constant(value=str(name)), *_]
            ):
                yield name
            case ast.Constant(value="ws" | "_sse" as name):  # a handler, and a hand-built stream
                yield str(name)


def _library_features(root: Path) -> Iterator[Feature]:
    """Yield a feature for each module of `std`, marked by the builtins that it implements."""
    imported: defaultdict[str, list[str]] = defaultdict(list)
    origins: dict[str, str] = {}
    for statement in ast.parse((root / "std" / "__init__.py").read_text("utf-8")).body:
        match statement:
            case ast.ImportFrom(module=str(module), names=names, level=1):
                imported[module] += [name.name for name in names]
                origins |= {name.asname or name.name: module for name in names}
            case ast.Assign(targets=aliases, value=ast.Name(id=name)) if name in origins:
                origins |= {ast.unparse(alias): origins[name] for alias in aliases}
    for module, functions in imported.items():
        yield Feature(
            markers=tuple(f"std.{name}" for name, origin in origins.items() if origin == module),
            boundary={f"std.{module}": tuple(functions)},
            error=f"this package omits `std.{module}` because its program does not call it",
        )


class _ImportWalk:
    """Follows the runtime's imports, including type-only and function-level ones.

    Modules are named relative to the runtime's root, which is "".
    """

    def __init__(self, root: Path, unused: Iterable[Feature]) -> None:
        self._root = root
        self._paths = {
            ".".join(path.with_suffix("").parts).removesuffix("__init__").rstrip("."): path
            for path in (file.relative_to(root) for file in root.rglob("*.py"))
        }
        self._boundary = {module: feature for feature in unused for module in feature.boundary}
        self._sources: dict[str, str] = {}
        self._imports: dict[str, set[str]] = {}
        self._placeholders: dict[str, set[str]] = {}
        self._constants: dict[str, dict[str, object]] = {}
        self.libraries: set[str] = set()

    def include(self, module: str) -> None:
        """Vendor a module, the packages above it and whatever it imports."""
        if module in self._sources:
            return
        self._sources[module] = self._read(module)
        self._imports[module] = set()
        self.include(module.rpartition(".")[0])
        for target, name in self._imports_of(module):
            self._imports[module].add(target)
            if self._can_omit(target, name):
                self._placeholders.setdefault(target, set()).update([name] if name else [])
                self.include(target.rpartition(".")[0])
            else:
                self.include(target)

    def files(self) -> Iterator[tuple[str, str]]:
        """Yield the path and text of each module, placeholder and asset."""
        omitted = self._placeholders.keys() - self._sources.keys()
        for module, source in self._sources.items():
            directive = _ANY_ALLOWED if self._imports[module] & omitted else ""
            yield self._paths[module].as_posix(), source + directive
        for module in omitted:
            yield self._paths[module].as_posix(), self._placeholder(module)
        for file in self._root.rglob("*"):
            path = file.relative_to(self._root)
            if path.suffix in _ASSET_SUFFIXES and self._package_of(path) in self._sources:
                yield path.as_posix(), file.read_text("utf-8")

    def _read(self, module: str) -> str:
        return (self._root / self._paths[module]).read_text("utf-8")

    def _package_of(self, asset: Path) -> str:
        folders = (".".join(folder.parts) for folder in asset.parents)
        return next(folder for folder in folders if folder in self._paths)

    def _imports_of(self, module: str) -> Iterator[tuple[str, str]]:
        """Yield `(module, name)` for each import from the runtime; a whole module has no name."""
        package = ".".join(("somart", *self._paths[module].parent.parts))
        for origin, names, library in _import_statements(self._sources[module]):
            if not origin.startswith("."):
                self.libraries.add((origin or library).partition(".")[0])
                continue
            target = resolve_name(origin, package).partition(".")[2]
            if target not in self._paths:  # an example in a docstring
                continue
            for name in _IMPORTED_NAME.findall(_COMMENT.sub("", names)):
                submodule = f"{target}.{name}".lstrip(".")
                yield (submodule, "") if submodule in self._paths else (target, name)

    def _can_omit(self, module: str, name: str) -> bool:
        feature = self._boundary.get(module)
        if feature is None:
            return False
        if not name:
            return not feature.boundary[module]
        return name in feature.boundary[module] or name in self._constants_of(module)

    def _constants_of(self, module: str) -> dict[str, object]:
        if module not in self._constants:
            self._constants[module] = dict(_literal_constants(self._read(module)))
        return self._constants[module]

    def _placeholder(self, module: str) -> str:
        feature, names = self._boundary[module], self._placeholders[module]
        callables = names & set(feature.boundary[module])
        return render(
            "omitted_module.py.j2",
            module=module,
            root="." * len(self._paths[module].parts),
            error=feature.error,
            has_callables=bool(callables),
            constants={
                name: self._constants_of(module)[name] for name in sorted(names - callables)
            },
        )


@cache
def _import_statements(source: str) -> list[tuple[str, str, str]]:
    return _IMPORT.findall(source)


def _literal_constants(source: str) -> Iterator[tuple[str, object]]:
    """Yield the module-level names that are assigned a literal, with their values."""
    for statement in ast.parse(source).body:
        if not isinstance(statement, ast.Assign):
            continue
        try:
            value = ast.literal_eval(statement.value)
        except ValueError:
            continue
        for target in statement.targets:
            if isinstance(target, ast.Name) and isinstance(value, str | int | float | tuple):
                yield target.id, value
            elif isinstance(target, ast.Tuple):
                yield from zip(map(ast.unparse, target.elts), value, strict=True)
