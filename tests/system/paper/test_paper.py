"""The listings of the paper "Scale as a Type" work as they are printed.

Each `section_*` file is a listing, word for word. None of them states a package name or an edition.
"""

import re
from pathlib import Path

import pytest

from tests.support.clusters import PACKAGE, Cluster, build
from tests.support.commands import soma_output
from tests.support.waiting import wait_until


def listing(name):
    return Path(__file__).with_name(name).read_text("utf-8")


PRICING = listing("section_2.cell")
SCALED = re.sub(r"scale  \{.*?\}", listing("section_2_2.txt"), PRICING)
PROPERTIES = listing("section_3_1.toml")
TRADE = '{"id": "T001", "price": 5}'

programs = pytest.mark.parametrize("source", [PRICING, SCALED], ids=["section 2", "section 2.2"])
manifests = pytest.mark.parametrize("manifest", [None, PROPERTIES], ids=["lone", "section 3.1"])


def test_the_scaled_listing_has_the_scale_of_section_2_2():
    assert SCALED.count("scale") == 1
    assert "tolerance: 2" in SCALED


@programs
@manifests
def test_the_listing_checks_runs_verifies_and_builds(soma_on, tmp_path, source, manifest):
    soma_on(source, "check", manifest=manifest).check()
    soma_on(source, "run", "book_trade", TRADE).check()
    assert "0 failures" in soma_on(source, "verify").check().out
    soma_on(source, "build", "-o", "dist/").check()
    assert (tmp_path / "dist" / "app" / "__main__.py").is_file()
    reader = source.replace("on book_trade", "on booked() { trades.values }  on book_trade")
    assert soma_on(reader, "run", "booked").check().out == f"[{TRADE}]\n"


def test_the_properties_of_section_3_1_can_fail(soma_on):
    cancelled = PRICING.replace("-> settled", "-> settled  executed -> cancelled")
    done = soma_on(cancelled, "verify", manifest=PROPERTIES)
    assert done.code == 1
    assert "cancelled" in done.out


def test_the_listing_of_section_2_1_is_rejected(soma_on):
    done = soma_on(f"cell Store {{\n{listing('section_2_1.txt')}}}", "check")
    assert done.code == 1
    assert "shard 'data' uses [ephemeral] but scale declares consistency: strong" in done.output


def test_only_an_untyped_map_is_satisfied_by_a_write(soma_on):
    source = """cell A {
        face { signal add(key: String) -> Int }
        memory { counts: Map<String, Int> [persistent] }
        on add(key: String) { counts.set(key, 1) }
    }"""
    assert "expected Int, got ()" in soma_on(source, "check").output


def test_a_wrong_result_still_violates_the_face(soma_on):
    wrong = PRICING.replace("trades.set(data.id, data) }", 'trades.set(data.id, data)  "done" }')
    done = soma_on(wrong, "check")
    assert done.code == 1
    assert "Map" in done.output


@pytest.mark.slow
def test_three_nodes_book_trades_before_and_after_a_failure(tmp_path):
    package = build(PRICING, tmp_path / PACKAGE, manifest="")
    with Cluster(package, tmp_path) as cluster:
        first, second, _ = cluster.of(3)
        cluster.all_vote()
        assert first.request("POST", "/book_trade", {"data": {"id": "T001"}}).status == 200
        first.kill()
        wait_until(
            lambda: second.request("POST", "/book_trade", {"data": {"id": "T002"}}).status == 200,
            "the other nodes book a trade",
        )
        soma_output("export", second.bus, "-o", tmp_path / "trades.jsonl")
    assert set(re.findall(r"T00\d", (tmp_path / "trades.jsonl").read_text())) == {"T001", "T002"}
