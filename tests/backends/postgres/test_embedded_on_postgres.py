"""`open_app` and ASGI on PostgreSQL, and the statistics of state machines, in this process."""

from dataclasses import replace
from functools import partial

import pytest

from somac.cli.pipeline.compile_cache import load_compiled
from somart import SomaError
from somart.asgi import AsgiApp
from somart.core.base import limits
from somart.core.operations.status.node_overview import machine_summaries
from somart.core.txn.transaction import fetched
from somart.embedded import open_app
from tests.support.nodes import STOREFRONT
from tests.support.ports import free_port
from tests.support.postgres import PASSWORD, url_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

VAULT = """cell Vault {
    scale { replicas: 2 }
    memory { secrets: Map<String, String> [persistent, encrypted] }
    state door { initial: shut  shut -> open -> locked }
    on put(id: String, value: String) { secrets.set(id, value)  transition(id, "open") }
    on get(id: String) { secrets.get(id) }
    on leak(id: String) { transition(id, secrets.get(id) ?? "") }
}
"""


@pytest.fixture(scope="module")
def storefront():
    return load_compiled(str(STOREFRONT)).spec()


def compiled(tmp_path, source):
    (tmp_path / "app.cell").write_text(source)
    return load_compiled(str(tmp_path / "app.cell")).spec()


def test_only_an_app_with_timers_leads(storefront, database_url):
    with open_app(storefront, None, database=database_url) as script:
        script.Storefront.place("a", 1)
        script.Storefront.ship("a")
        with open_app(storefront, None, database=database_url, timers=True):
            wait_until(lambda: script.Storefront.count("shipped a") == 1, "the job has run")


def test_statistics_count_entities_and_find_the_overdue_ones(storefront, database_url, monkeypatch):
    monkeypatch.setattr(limits, "STATES_COUNTED", 10)
    monkeypatch.setattr(limits, "LATE_LEAST_MS", -1_000)
    with open_app(storefront, None, database=database_url) as app:  # without timers, all stay held
        for number in range(8):
            app.Storefront.hold(f"h{number}")
        for number in range(12):
            app.Storefront.place(f"o{number}", 1)
        (machine,) = app.portal.call(fetched, machine_summaries, app.portal.value)
    states = {state["name"]: state for state in machine["states"]}
    assert (states["unpaid"]["count"], "at_least" in states["unpaid"]) == (12, False)
    assert (states["held"]["count"], states["held"]["late"]) == (8, 8)
    assert [one["id"] for one in states["held"]["late_ones"]] == [f"h{n}" for n in range(5)]


def test_entities_get_a_state_timeout_that_a_new_version_adds(tmp_path, database_url):
    key = tmp_path / "key"
    key.write_bytes(b"k" * 32)
    opened = partial(open_app, data=None, database=database_url, key_file=key)
    with opened(compiled(tmp_path, VAULT)) as app:
        for name in "abcde":
            app.Vault.put(name, "")
    timeout = 'after 1ms in open { secrets.set(_id, "locked")  transition(_id, "locked") }\non get'
    with opened(compiled(tmp_path, VAULT.replace("on get", timeout)), timers=True) as app:
        wait_until(lambda: {app.Vault.get(name) for name in "abcde"} == {"locked"}, "all time out")


def test_errors_of_encrypted_programs_are_not_shared(tmp_path, postgres_server, database_url):
    vault, key = compiled(tmp_path, VAULT), tmp_path / "key"
    with pytest.raises(SomaError, match="--key-file"):
        open_app(vault, None, database=database_url)
    key.write_bytes(b"k" * 32)

    def report():
        name = database_url.rpartition("/")[2]
        return postgres_server.execute("select report from soma.nodes", name)[0][0]

    with open_app(vault, None, database=database_url, key_file=key, timers=True) as app:
        app.Vault.put("a", "swordfish")
        with pytest.raises(SomaError, match="swordfish"):
            app.Vault.leak("a")
        wait_until(lambda: "leak" in report(), "the error is reported")
        assert "swordfish" not in report()


def test_startup_errors_are_plain(storefront, database_url, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SomaError, match=r"^the database .* is unavailable") as raised:
        open_app(storefront, None, database=url_of("nothing", free_port()))
    assert PASSWORD not in str(raised.value)
    with pytest.raises(SomaError, match="must look like"):
        open_app(storefront, None, database="localhost")
    monkeypatch.setenv("SOMA_DATABASE_URL", database_url)
    manifest = replace(storefront.manifest, auth={"secret": "env:SOMA_NO_SUCH_SECRET"})
    with pytest.raises(SomaError, match=r"^\[auth\] secret in soma.toml requires"):
        AsgiApp(replace(storefront, manifest=manifest)).app.close()
