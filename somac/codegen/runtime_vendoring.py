"""Copies the runtime into a package: the core, and the parts that the program can use.

somart imports itself only relatively, so a copy works under any package name. Each directory is
copied whole and unchanged. The core names the error for a missing part (`somart/core/parts.py`).

Language features are never optional: a node also evaluates the types and constraints of the other
versions that share its data.
"""

import ast
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

VENDORED_NAME = "_somart"
BACKENDS = ("single", "cluster", "postgres")

REQUIREMENTS = {
    "trio": "trio>=0.35",
    "greenlet": "greenlet>=3.5.6",
    "apsw": "apsw>=3.55",
    "msgspec": "msgspec>=0.23",
    "httptools": "httptools>=0.9",
    "wsproto": "wsproto>=1.3.2",
    "sortedcontainers": "sortedcontainers>=2.4",
    "cryptography": "cryptography>=51.0.1",
    "starlette": "starlette>=1.11.2",
    "python_multipart": "python-multipart>=0.0.38",
    "anyio": "anyio>=4.17",
    "httpx": "httpx>=0.29",
    "re2": "google-re2>=1.1.20261208",
    "jwt": "PyJWT[crypto]>=2.16",
    "authlib": "Authlib>=1.10",
    "joserfc": "joserfc>=1.8",
    "bcrypt": "bcrypt>=5.1",
    "argon2": "argon2-cffi>=25.1",
    "dotenv": "python-dotenv>=1.2.5",
    "babel": "babel>=2.19",
    "tzdata": "tzdata>=2026.6",
    "chardet": "chardet>=7.9",
    "webencodings": "webencodings>=0.6.1",
    "openpyxl": "openpyxl>=3.1.5,<3.2",
    "xlsxwriter": "XlsxWriter>=3.3.8",
}
"""The requirement that a package needs for each module that its runtime may import."""

_CORE_FOLDERS = ("asgi", "core")
_SOURCE_SUFFIXES = (".py", ".html", ".css", ".js", ".po")


@dataclass(frozen=True)
class Part:
    """When a package gets a part of the runtime, and what the part brings along."""

    markers: tuple[str, ...] | None
    """The identifiers of generated code that use the part. None means that every program does."""
    libraries: tuple[str, ...] = ()
    """The keys of `REQUIREMENTS` that the core does not need."""
    needs: tuple[str, ...] = ()
    """The other parts that it imports."""
    backends: tuple[str, ...] = BACKENDS
    """The values of `--backend` with which the part is available."""


PARTS = {
    "standalone": Part(None, backends=("single", "cluster")),
    "cluster": Part(("ScaleSpec",), needs=("standalone",), backends=("cluster",)),
    "postgres": Part(("ScaleSpec", "soma_shareable"), backends=("postgres",)),
    "operator_commands": Part(None),
    "data_commands": Part(()),  # only `--eval` lets operators run code or write rows directly
    "http_client": Part(("http_request",), ("httpx",)),
    "tokens": Part(("bearer_tokens",), ("jwt",)),
    "login": Part(("login_providers",), ("authlib", "joserfc", "jwt"), needs=("tokens",)),
    "locales": Part(("catalogues",), ("babel",)),
    "password_hashes": Part(("check_password",), ("bcrypt", "argon2")),
    "workbook_reader": Part(
        ("from_csv", "read_csv", "typed_from_csv", "typed_read_csv", "typed_csv_report"),
        ("openpyxl",),
    ),
    "workbook_writer": Part(("stream_xlsx",), ("xlsxwriter",)),
}
"""The parts that a package can have. Only the `soma` command uses the others."""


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
    modules: Iterable[str], whole: bool = False, backend: str | None = None
) -> VendoredRuntime:
    """Return the runtime for the program whose generated modules have these sources.

    The `whole` runtime includes the parts that the program does not use. A `backend` excludes
    the other backends.
    """
    markers = {*(part.markers or ()) for part in PARTS.values()}
    identifiers: set[str] = set()
    for source in sorted(modules, key=len):
        if any(marker in source for marker in markers - identifiers):  # parsing takes far longer
            identifiers.update(_identifiers(source))
    chosen: set[str] = set()
    for name, part in PARTS.items():
        is_used = whole or part.markers is None or not identifiers.isdisjoint(part.markers)
        if is_used and backend in (None, *part.backends):
            chosen |= {name, *part.needs}
    optional = {*part.libraries for part in PARTS.values()}
    omitted = optional - {*PARTS[name].libraries for name in chosen}
    return VendoredRuntime(
        {f"{VENDORED_NAME}/{path}": text for path, text in runtime_files(chosen)},
        tuple(line for library, line in REQUIREMENTS.items() if library not in omitted),
        "postgres" in chosen,
    )


def runtime_files(parts: Iterable[str] = ()) -> Iterator[tuple[str, str]]:
    """Yield the path and text of each file of the core, the public modules and `parts`."""
    root = runtime_folder()
    inner = (*(root / name).rglob("*") for name in (*_CORE_FOLDERS, *parts))
    for path in sorted([*root.glob("*.py"), *inner]):
        if path.suffix in _SOURCE_SUFFIXES:
            yield path.relative_to(root).as_posix(), path.read_text("utf-8")


def _identifiers(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Name(id=name) | ast.Attribute(attr=name) | ast.keyword(arg=str(name)):
                yield name
        match node:
            case ast.keyword(arg="builtin", value=ast.Constant(value=str(name))):
                yield name  # the download at the end of a query
