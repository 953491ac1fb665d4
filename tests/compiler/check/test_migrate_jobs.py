"""`soma migrate --check`: what a new version does to the pending jobs of the old one."""

import json

import pytest

from somac.cli import run_command

OLD = """
cell Shop {
    memory { paid: Map<String, Int> [persistent] }
    on pay(id: String) { later charge(id, 5) }
    on charge(id: String, cents: Int) [outside] { cents }
    on charge_done(id: String, cents: Int, answer: Any) { paid.set(id, 1) }
    on unused(id: String) { id }
    interior { cell Mail {
        face { signal send()  signal deliver() }
        on send() { later deliver() }
        on deliver() { 1 }
    } }
}
"""
FAILED = "on charge_failed(id: String, cents: Int, error: Map) { 0 } on unused"


@pytest.fixture
def findings(tmp_path, capsys):
    def check(changes, old=OLD):
        new = old
        for before, after in changes.items():
            assert before in new
            new = new.replace(before, after)
        files = [tmp_path / "old.cell", tmp_path / "new.cell"]
        files[0].write_text(old)
        files[1].write_text(new)
        code = run_command(["migrate", "--check", *map(str, files), "--json"])
        found = json.loads(capsys.readouterr().out)["findings"]
        assert code == any(one["weight"] == "breaks" for one in found)
        return [f"{one['weight']}: {one['text']}" for one in found]

    return check


@pytest.mark.parametrize(
    ("changes", "weight", "text"),
    [
        ({"charge": "bill"}, "breaks", "job 'charge' of 'Shop': its handler was removed"),
        ({"deliver": "post"}, "breaks", "job 'deliver' of 'Shop.Mail': its handler was removed"),
        ({"charge_done": "charged"}, "breaks", "its callback 'charge_done' was removed"),
        ({" [outside]": ""}, "breaks", "'charge_done' would not be called"),
        ({", 5": "", ", cents: Int": "", "{ cents }": "{ 1 }"}, "breaks", "no parameter `cents`"),
        ({"5": "5, 1", "cents: Int": "cents: Int, fee: Int"}, "breaks", "requires `fee`"),
        ({"5": '"5"', "cents: Int": "cents: String"}, "breaks", "'cents: Int' to 'cents: String'"),
        ({"later charge(id, 5)": "id"}, "breaks", "'Shop' no longer enqueues jobs"),
        ({"cents: Int": "cents: Int, note: String?"}, "adds", "optional parameter 'note'"),
        ({"cents: Int": "cents: Float?"}, "stop", "may hold values that old nodes cannot read"),
        ({"cents": "amount"}, "adds", "pass 'cents' to 'amount'"),
        (
            {"id, 5": "5, id", "id: String, cents: Int": "cents: Int, id: String"},
            "adds",
            "of version 0.1 would",
        ),
        ({"on unused": FAILED}, "adds", "its callback 'charge_failed' is new"),
    ],
)
def test_a_change_of_a_job_is_reported(findings, changes, weight, text):
    (found,) = findings(changes)
    assert found.startswith(weight)
    assert text in found


def test_harmless_changes_are_not_reported(findings):
    assert findings({"unused": "other"}) == []


def test_jobs_are_stranded_although_no_slot_is_durable(findings):
    ephemeral = OLD.replace("persistent", "ephemeral").replace("Shop", "Shop [local]")
    [finding] = findings({"charge": "bill"}, ephemeral)
    assert finding.startswith("breaks: job 'charge' of 'Shop': its handler was removed")
