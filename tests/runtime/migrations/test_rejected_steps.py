"""A step of a migration that the store rejects is made smaller or reported, and not repeated."""

import re

import pytest

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.migrations import rewrites
from somart.core.schema import rehearsal
from tests.runtime.migrations.deploy_law import SHORTER_SECONDS, compiled
from tests.runtime.migrations.deployments import Deployment, request
from tests.runtime.migrations.migration_steps import MANIFEST
from tests.runtime.migrations.version_pairs import SCALE

pytestmark = pytest.mark.slow

STOCK = """cell Shop {
    memory { stock: Map<Int, Int> [persistent] }
    on init() { stock.set(1, len(stock.keys)) }
}"""
REKEYED = STOCK.replace("on init", "migrate 1 { convert keys stock(id: Int) { id + 1 } }\non init")
FAULTS = {
    "`init` cannot be tried on a copy of the data": (rehearsal, "_store"),
    "migration 1 of Shop cannot store row": (rewrites._StagedRewrite, "move_from_staging"),
}


@pytest.fixture
def deploy(tmp_path, monkeypatch):
    """Replace the program of a single node, and return its refusal or ""."""
    for name, seconds in SHORTER_SECONDS.items():
        monkeypatch.setattr(limits, name, seconds)
    deployment = Deployment("single", tmp_path, "")

    def replace(source):
        return deployment.replace(compiled(MANIFEST + source), [0])

    replace.port = deployment.ports[0]
    yield replace
    deployment.stop([0])


@pytest.mark.parametrize("message", FAULTS)
def test_a_permanent_error_on_the_copy_stops_the_start(message, deploy, monkeypatch):
    def reject(*_):
        raise SomaError("the row is rejected")

    monkeypatch.setattr(*FAULTS[message], reject)
    assert not deploy(STOCK)
    assert re.search(f"{message}.*: the row is rejected", deploy(REKEYED))
    assert not deploy(STOCK)


def test_steps_under_raft_fit_into_a_transaction(deploy, monkeypatch):
    monkeypatch.setattr(limits, "STRONG_BYTES", 100_000)
    old = f"""cell Shop {{ {SCALE}
        on put(id: Int) [POST "/put"] {{ later pack(id) [in 1h] }}
        on pack(id: Int) {{ 1 }}
    }}"""
    step = "migrate 1 { convert jobs pack(id: Int) { { text: _text() } } }\non put"
    step = f'on stop() {{ cancel pack("") }}\n{step}'  # which makes it an offline migration
    new = old.replace("pack(id: Int)", "pack(text: String)").replace("pack(id)", 'pack("")')
    new = new.replace(
        "on put", 'on _text() { range(0, WIDTH) |> map(_ => "x") |> join("") }\n' + step
    )
    assert not deploy(old)
    for number in range(5):
        assert request(deploy.port, "/put", {"id": number})[0] == 200
    refusal = deploy(new.replace("WIDTH", "100001"))
    assert re.search("cannot convert job .* of 'pack': the transaction is too large", refusal)
    assert not deploy(old)
    assert not deploy(new.replace("WIDTH", "40000"))


def test_a_run_that_would_not_fit_into_a_transaction_is_found_first(deploy, monkeypatch):
    monkeypatch.setattr(limits, "STRONG_BYTES", 100_000)
    old = f"""cell Shop {{ {SCALE}
        on put(id: String) [POST "/put"] {{ pack(id) }}
        on _text() -> String {{ range(0, 100001) |> map(_ => "x") |> join("") }}
        workflow pack(id: String) {{
            step waiting: sleep 1h
        }}
    }}"""
    new = old.replace("step waiting: sleep 1h", "let text = id\nstep held: sleep 1h\nprint(text)")
    step = "migrate 1 { convert workflow pack { waiting -> held { text: _text() } } }\non put"
    assert not deploy(old)
    assert request(deploy.port, "/put", {"id": "a"})[0] == 200
    refusal = deploy(new.replace("on put", step))
    assert re.search("cannot move run .* to step 'held': the transaction is too large", refusal)
    assert not deploy(old)
