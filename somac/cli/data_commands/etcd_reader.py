"""Reads what Soma 0.8 and older have stored in etcd, through etcd's JSON gateway.

The keys under a program's prefix are:

* `TABLE/KEY`: a row, as the JSON array `[value, kind, written, expires]`. The records of a log are
  in the order of their creation, and within one revision in that of their keys.
* `#tick/SCHEDULE`: the last due time that was served, and its term.
* `#rows/TABLE`: present once a table has been written.
* `!ids/COUNTER`: the highest reserved id.
* `!node/ID`: present while that node holds its lease.
* `#clock`, `#keys/…` and the other keys with `!`: bookkeeping without data.
"""

import os
import ssl
import tomllib
from base64 import b64decode, b64encode
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx
import msgspec

from somart.core.base.tls_clients import client_context
from somart.core.errors import SomaError
from somart.core.model.slot_properties import LOGS

PAGE_KEYS = 100
"""Few, because each value may be larger than a megabyte."""
_DEFAULT_PORT = 2379
_TIMEOUT_SECONDS = 10

Row = tuple[str | int, str, str, int, int]
"""A key, and the value, kind, write time and expiry time of its row."""


class EtcdSettings(msgspec.Struct):
    """The keys of `[cluster]` that concern etcd."""

    endpoints: list[str] = []
    etcd_prefix: str = ""
    etcd_ca: str = ""
    etcd_cert: str = ""
    etcd_key: str = ""


@dataclass
class EtcdContents:
    """A program's data at one revision. `tables` includes those that have become empty."""

    prefix: str
    revision: int = 0
    tables: dict[str, list[Row]] = field(default_factory=dict)
    ids: dict[str, int] = field(default_factory=dict)
    ticks: dict[str, int] = field(default_factory=dict)
    live_nodes: list[str] = field(default_factory=list)

    def add(self, name: str, value: bytes) -> None:
        """Take a key without its prefix. Raises ValueError if the value is damaged."""
        table, _, key = name.partition("/")
        if table == "!ids":
            self.ids[key] = int(value)
        elif table == "!node":
            self.live_nodes.append(key)
        elif table == "#tick":
            self.ticks[key] = msgspec.json.decode(value, type=tuple[int, int])[0]
        elif table == "#rows":
            self.tables.setdefault(key, [])
        elif not table.startswith("!") and table not in ("#clock", "#keys"):
            rows = self.tables.setdefault(table, [])
            row = msgspec.json.decode(value, type=tuple[str, str, int, int])
            rows.append((len(rows) + 1 if table.endswith(LOGS) else key, *row))


def read_etcd(manifest: Path | None, program: str) -> EtcdContents:
    """Read a program's keys from the first member that responds. Raises SomaError or OSError."""
    settings = _settings_of(manifest)
    prefix = settings.etcd_prefix or f"/soma/{quote(program, safe='')}/"
    listed = os.environ.get("SOMA_ETCD_ENDPOINTS", "").replace(",", " ").split()
    tls, failures = _tls_context(settings), []
    for endpoint in listed or settings.endpoints or ["127.0.0.1"]:
        try:
            url = httpx.URL(endpoint if "//" in endpoint else f"http://{endpoint}")
            url = url.copy_with(port=url.port or _DEFAULT_PORT)
            with httpx.Client(
                base_url=url, verify=tls, timeout=_TIMEOUT_SECONDS, trust_env=False
            ) as client:
                return _contents(client, prefix)
        except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
            failures.append(f"{endpoint}: {error}")
    raise SomaError(f"cannot read etcd: {'; '.join(failures)}")


def _settings_of(manifest: Path | None) -> EtcdSettings:
    sections = tomllib.loads(manifest.read_text("utf-8-sig")) if manifest else {}
    try:
        return msgspec.convert(sections.get("cluster", {}), EtcdSettings)
    except msgspec.ValidationError as error:
        raise SomaError(f"[cluster] in soma.toml: {error}") from None


def _tls_context(settings: EtcdSettings) -> ssl.SSLContext:
    try:
        context = client_context(settings.etcd_ca or None)
        if settings.etcd_cert:
            context.load_cert_chain(settings.etcd_cert, settings.etcd_key or None)
    except OSError as error:
        raise SomaError(f"[cluster] in soma.toml: invalid TLS files for etcd: {error}") from None
    return context


def _contents(client: httpx.Client, prefix: str) -> EtcdContents:
    if user := os.environ.get("SOMA_ETCD_USER"):
        login = {"name": user, "password": os.environ.get("SOMA_ETCD_PASSWORD", "")}
        client.headers["Authorization"] = _call(client, "auth/authenticate", login)["token"]
    contents = EtcdContents(prefix)
    # The sort is stable, so the keys of one revision stay in their order.
    for pair in sorted(_pairs(client, contents), key=lambda pair: int(pair["create_revision"])):
        name = b64decode(pair["key"]).decode(errors="replace")
        try:
            contents.add(name.removeprefix(prefix), b64decode(pair.get("value", "")))
        except (ValueError, msgspec.MsgspecError) as error:
            raise SomaError(
                f"the key {name!r} in etcd is damaged or not this program's ({error}): check "
                "`etcd_prefix` in soma.toml, or repair or delete the key"
            ) from None
    return contents


def _pairs(client: httpx.Client, contents: EtcdContents) -> Iterator[dict[str, str]]:
    """Yield the keys under the prefix, all from one revision, which it sets in `contents`."""
    first = contents.prefix.encode()
    end = _encoded(first[:-1] + bytes([first[-1] + 1]))
    while True:
        request = {"key": _encoded(first), "range_end": end, "limit": PAGE_KEYS}
        page = _call(client, "kv/range", {**request, "revision": contents.revision})
        contents.revision = contents.revision or int(page["header"]["revision"])
        yield from page.get("kvs", ())
        if not page.get("more"):
            return
        first = b64decode(page["kvs"][-1]["key"]) + b"\0"


def _call(client: httpx.Client, path: str, message: dict[str, Any]) -> Any:
    """Return the gateway's response. Raises httpx.HTTPError, since another member may do better."""
    response = client.post(f"/v3/{path}", json=message)
    try:
        body = response.json()
        if response.is_success and "header" in body:
            return body
        reason = body["message"]
    except ValueError, KeyError, TypeError:
        reason = f"status {response.status_code}, {response.text[:200]!r}"
    raise httpx.HTTPError(reason)


def _encoded(key: bytes) -> str:
    return b64encode(key).decode()
