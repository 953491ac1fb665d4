"""schemathesis fuzzes every operation of a served OpenAPI document. No call may cause a server
error or an undocumented response.
"""

import re
import warnings
from collections.abc import Sequence
from contextlib import chdir
from pathlib import Path

import pytest
from click.testing import CliRunner
from schemathesis.cli import schemathesis

from somart.core.http.auth.api_keys import new_key
from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.paths import ROOT
from tests.support.soak_cases import ci_keeps

EXAMPLES = sorted(path.parent.name for path in (ROOT / "examples").glob("*/app.cell"))
EXAMPLES += [f"../tests/programs/{name}" for name in ("inventory", "jobs", "kv")]
SEED = "1"
VALUES = "12"  # per operation, in addition to those that its schema suggests
CHECKS = (
    "not_a_server_error",
    "status_code_conformance",
    "content_type_conformance",
    "response_headers_conformance",
    "response_schema_conformance",
)
TYPED = """
cell type Line { sku: String  count: Int  class: Bool? }
cell type Order { id: String  amount: Float  note: String?  lines: List<Line>?  by: Map }
cell Shop {
    face { signal put(order: Order) -> Order }
    memory { orders: Map<String, Order> [persistent] }
    state life { initial: open open -> paid }
    on put(order: Order) { orders.set(order.id, order) order }
    on find(id: String, first: Int = 20, tags: List<String>?) {
        require orders.has(id) else 404 { error: "no order", id: id }
        orders.get(id)
    }
    on pay(id: String) { transition(id, "paid") }
    on count(x: Int?) -> Int { orders.len + (x ?? 0) }
    on half(of: Float) -> Float { of / 2 }
    on both(a: Bool, b: Bool = true) { a && b }
    on page(title: String) { html(markup("<h1>{title}</h1>")) }
    on echo(v: Any) { v }
    on text(v: String) -> String { v }
    on pair(a: Int, b: Map<String, Int>?, c: List<Float?>) { [a, b, c] }
    on go() { redirect("/count") }
    on status() { response(204, ()) }
}
"""


def make_secrets(manifest: Path, folder: Path) -> list[str]:
    """Create the secret files that a program expects in its working directory.

    Return the headers of a caller with all permissions.
    """
    shown, entry = new_key("everybody", ("admin", "refunds"))
    headers = []
    for key, name in re.findall(r'^(keys|secret) = "file:(.+)"$', manifest.read_text(), re.M):
        (folder / name).write_text("0123456789abcdef" if key == "secret" else f"{entry.line()}\n")
        headers += ["-H", f"Authorization: Bearer {shown}"] if key == "keys" else []
    return headers


def tried(source: Path, folder: Path, *checks: str, headers: Sequence[str] = ()) -> None:
    """Serve a program and run schemathesis on it, in this process because its import is slow."""
    server = Server([*SOMA, "serve", str(source)], folder, folder / "data")
    command = ["run", f"{server.url}/__soma/openapi.json"]
    command += ["--seed", SEED, "--max-examples", VALUES, "--phases", "coverage,fuzzing"]
    command += headers
    command += ["--checks", ",".join(checks), "--request-timeout", "10", "--max-redirects", "0"]
    streams = [
        path
        for path, methods in server.call("/__soma/openapi.json")["paths"].items()
        for operation in methods.values()
        if "text/event-stream" in operation["responses"].get("200", {}).get("content", ())
    ]  # they never end
    command += [part for path in streams for part in ("--exclude-path", path)]
    try:
        with chdir(folder), warnings.catch_warnings():
            warnings.simplefilter("default")
            done = CliRunner().invoke(schemathesis, command)
    finally:
        server.stop()
    assert done.exit_code == 0, done.output


@pytest.mark.slow
# The agent needs a model, and its event stream never ends.
@pytest.mark.parametrize(
    "name",
    ci_keeps([name for name in EXAMPLES if name != "agent"], "orders", "../tests/programs/kv"),
)
def test_example_responses_match_openapi(name: str, tmp_path: Path) -> None:
    headers = make_secrets(ROOT / "examples" / name / "soma.toml", tmp_path)
    tried(ROOT / "examples" / name / "app.cell", tmp_path, *CHECKS, headers=headers)


@pytest.mark.slow
def test_parameter_types_match_openapi(tmp_path: Path) -> None:
    source = tmp_path / "typed.cell"
    source.write_text(TYPED, "utf-8")
    tried(source, tmp_path, *CHECKS, "positive_data_acceptance")
