"""Waiting jobs and runs lose a removed optional field when they are read, with no migration."""

import pytest

from somac.data.migration_check import compare
from somart.core.errors import SomaError
from somart.testing import TestApp
from tests.runtime.migrations.migration_programs import spec_of

PROGRAM = """
cell type Bill { cents: Int FIELD }
cell type Notice { variants { Due { bill: Bill } } }
cell type Batch { bills: List<Bill>, by_name: Map<String, Bill> }
cell Shop {
    memory {
        bills: Map<String, Bill> [ephemeral]
        texts: List<String> [persistent]
    }
    on begin(bill: Bill) {
        later save(bill) [in 1h]
        later charge(bill) [in 1h]
        later announce(Due { bill: bill }) [in 1h]
        later save_batch({ bills: [bill], by_name: { a: bill } }) [in 1h]
        later save_each([bill]) [in 1h]
        collect("run", bill)
    }
    on save(bill: Bill PARAM) { _keep(bill) }
    on save_each(batch: List<Bill>) { each 1 bill in batch { _keep(bill) } }
    on charge(bill: Bill) -> String [outside] { to_json(bill) }
    on charge_done(bill: Bill, text: String) { _keep(bill)  texts.append(text) }
    on announce(notice: Notice) { match notice { Due { bill } -> _keep(bill) } }
    on save_batch(batch: Batch) { for bill in batch.bills + batch.by_name.values { _keep(bill) } }
    workflow collect(id: String, bill: Bill) {
        step waiting: sleep 1h
        texts.append(to_json(bill))
        step charging: charge(bill)
        _keep(bill)
    }
    on _keep(bill: Bill) { bills.set("last", bill)  texts.append(to_json(bill)) }
    on report() { texts.list }
}"""
OPTIONAL = ["fax: String?", 'fax: String = ""', "telefax: String? [was fax]"]


def shop(field="", param=""):
    source = PROGRAM.replace("FIELD", field and f", {field}").replace("PARAM", param)
    return spec_of(source)


def begin(field, data):
    with TestApp(shop(field), data) as app:
        app.Shop.begin({"cents": 5, field.partition(":")[0]: "12"})


@pytest.mark.parametrize("field", OPTIONAL)
@pytest.mark.parametrize(("restarts", "was_added"), [(0, False), (2, False), (0, True)])
def test_jobs_and_runs_go_on_without_the_field(tmp_path, field, restarts, was_added):
    if was_added:
        with TestApp(shop(param=", first: Int?"), tmp_path):
            pass
    begin(field, tmp_path)
    for _ in range(restarts):
        with TestApp(shop(), tmp_path):
            pass
    with TestApp(shop(), tmp_path) as app:
        app.clock.move(hours=2)
        assert [text.replace(" ", "") for text in app.Shop.report()] == ['{"cents":5}'] * 9


@pytest.mark.parametrize("field", OPTIONAL)
def test_the_deploy_is_rolling_and_names_the_field(field):
    findings = compare(shop(field), shop())
    assert {finding.weight for finding in findings} == {"adds"}
    assert any("fax' of 'Bill' was removed, so pending jobs" in x.text for x in findings)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("fax: String", [""]),
        ("fax: String?", ["phone: String?"]),
        ("fax: String?", ["", ", n: Int?"]),
    ],
    ids=["required", "perhaps renamed", "perhaps moved to a parameter"],
)
def test_a_field_that_may_be_needed_is_not_dropped(tmp_path, old, new):
    begin(old, tmp_path)
    with pytest.raises(SomaError, match="field 'fax' of 'Bill' was removed"):
        TestApp(shop(*new), tmp_path).__enter__()
