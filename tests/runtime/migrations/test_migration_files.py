"""A migration file is checked against its own snapshots, and never needs an edit."""

import json
import shutil
from functools import partial

import pytest

from somac.cli.base.file_watcher import FileWatcher
from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somac.codegen import generate
from somac.load import load
from somac.lsp.code_actions import occurrence_at, rename_everywhere
from somac.lsp.documents import analyze_document
from somac.manifest import Manifest
from somart import SomaError
from tests.runtime.http.serve_cells import run, serving
from tests.runtime.migrations.migration_project import Project

pytestmark = pytest.mark.slow

BILLS = """
cell type Method { variants { Cash = "cash", Card { last4: String } = "card" } }
cell type Share { user: String }
cell type Bill { title: String [max_length(200)], cents: Int, method: Method,
    shares: List<Share>, note: String? }
cell type Receipt { name: String, content: String }
cell Bills {
    memory {
        bills: Map<Int, Bill> [persistent]
        receipts: Map<Int, Receipt> [persistent]
    }
    on put(id: Int, bill: Map) { bills.set(id, from_json(to_json(bill), Bill)) }
    on attach(id: Int, receipt: Receipt) [PUT "/{id}/receipt"] { receipts.set(id, receipt) }
    on show() [GET "/"] { to_json([bills.keys, bills.values, receipts.values]) }
}
"""
TEA = {"title": "tea", "cents": 250, "method": "cash", "shares": [{"user": "ann"}]}
NO_NOTE = {", note: String?": ""}


@pytest.fixture
def project(tmp_path, capsys):
    return partial(Project, tmp_path, capsys)


@pytest.fixture
def bills(project):
    made = project(BILLS)
    with made.started() as call:
        call("put", 1, TEA | {"note": "green"})
    return made


def shown(call):
    return json.loads(call("show"))


def test_the_first_data_opens_after_a_history_in_which_no_file_is_edited(bills):
    with bills.started() as call:
        call("put", 2, TEA | {"method": {"card": {"last4": "4242"}}, "cents": 9000})
        call("attach", 2, {"name": "r.pdf", "content": "PDF"})
    bills.release({"cents: Int": "cents: Int, size: String"}, "size_of(old.cents)")
    helper = 'on size_of(cents: Int) -> String { if cents > LARGE { "large" } else { "small" } }'
    bills.edit(
        {"migrate 1 of Bills {": f"const LARGE = 1000\nmigrate 1 of Bills {{ {helper}"},
        bills.files[0],
    )
    digest = bills.migrations()[0].digests
    compatible = {
        "title: String [": "label: String [was title, ",
        "cell Bills": "const LARGE = 1\ncell Costs [was Bills]",
        "bills.": "costs.",
        "bills: Map<Int, Bill> [": "costs: Map<Int, Bill> [was bills, ",
        "type Method": "type Payment [was Method]",
        "method: Method": "method: Payment",
        'Cash = "cash"': 'Coins = "cash" [was Cash], Cheque = "cheque"',
        "user: String": "user: String, weight: Int = 1",
        "    on show": "    on size_of(cents: Int) { 0 }\n    on show",
    }
    bills.edit(compatible)
    assert bills.write().startswith("nothing to write")
    bills.deploy()
    bills.release({"last4: String": "last4: String, bank: String"}, '"unknown"')
    blobs = "blobs: Map<Int, String> [persistent]\n receipts: Map"
    split = {
        ", content: String": "",
        "receipts: Map": blobs,
        "receipts.values": "receipts.values, blobs.values",
    }
    bills.release(split, "old.content")
    bills.release({"Map<Int,": "Map<String,", "id: Int": "id: String"}, *['"b{key}"'] * 3)
    bills.edit({"max_length(200)": "max_length(40)", "size: String": "size: String, paid: Bool?"})
    bills.deploy()
    texts = [file.read_text() for file in bills.files]
    bills.release(NO_NOTE)
    assert [file.read_text() for file in bills.files[:-1]] == texts
    assert bills.migrations()[0].digests == digest
    assert not [d for d in bills.diagnostics() if "migrations" in d.span.source.path]
    shares = [{"user": "ann", "weight": 1}]
    common = {"label": "tea", "shares": shares, "paid": None}
    card = {"card": {"last4": "4242", "bank": "unknown"}}
    rows = [
        common | {"cents": 250, "size": "small", "method": "cash"},
        common | {"cents": 9000, "size": "large", "method": card},
    ]
    with bills.started() as call:
        assert shown(call) == [["b1", "b2"], rows, [{"name": "r.pdf"}], ["PDF"]]
        call.finish()
        assert shown(call) == [["b1", "b2"], rows, [{"name": "r.pdf"}], ["PDF"]]


def test_files_outlive_their_slot(bills):
    bills.release(NO_NOTE)
    digest = bills.migrations()[0].digests
    lines = BILLS.splitlines()
    bills.edit({lines[8]: "", lines[11]: "", "bills.keys, bills.values, ": ""})
    assert "soma migrate --write" in bills.errors()[0].fix
    bills.release({})
    assert "drop bills" in bills.files[-1].read_text()
    assert bills.migrations()[0].digests == digest
    with bills.started() as call:
        call.finish()
        assert shown(call) == [[]]


def test_a_migration_does_not_move_with_its_slot(bills):
    bills.release(NO_NOTE)
    slot = "bills: Map<Int, Bill> [persistent"
    moved = f"cell Other {{ memory {{ {slot}, was Bills.bills] }} }}"
    bills.edit({f"{slot}]": "", "cell Bills": f"{moved}\ncell Bills"})
    assert bills.errors()[0].message == "what this step converts has moved to cell 'Other'"


def test_a_held_migration_keeps_the_fields_that_were_added_after_it(bills):
    first = bills.spec()
    bills.release(NO_NOTE)
    bills.edit({"of Bills": "of Bills [hold]"}, bills.files[0])
    bills.edit(
        {
            "cents: Int": 'cents: Int, tag: String = "-"',
            "user: String": "user: String, weight: Int = 1",
            'Cash = "cash"': 'Cash = "cash", Cheque = "cheque"',
        }
    )
    second = bills.spec()
    with bills.started(spec=second) as call:
        call("put", 1, TEA | {"tag": "drinks", "cents": 1})
        call("put", 2, TEA | {"shares": [{"user": "ann", "weight": 2}]})
        with pytest.raises(SomaError, match="until migration 1 of Bills starts"):
            call("put", 3, TEA | {"method": "cheque"})
    with bills.started(spec=first) as call:
        assert [(row["cents"], row["note"]) for row in shown(call)[1]] == [
            (1, "green"),
            (250, None),
        ]
    bills.edit({" [hold]": ""}, bills.files[0])
    with bills.started() as call:
        call.finish()
        assert [(row["tag"], "note" in row) for row in shown(call)[1]] == [
            ("drinks", False),
            ("-", False),
        ]
        assert [row["shares"][0]["weight"] for row in shown(call)[1]] == [1, 2]


def test_a_migration_in_the_cell_can_precede_and_follow_a_file(bills):
    first = "cell type First { ...Bill, note: String? }"
    doubled = "migrate 1 { convert bills(b: First) { { ...b, cents: b.cents * 2 } } }"
    bills.edit({"cell Bills {": f"{first}\ncell Bills {{ {doubled}"})
    digest = bills.migrations()[0].digests
    bills.deploy()
    bills.release({"List<Share>, note: String?": "List<Share>"})
    raised = "migrate 3 { convert bills(b: Bill) { { ...b, cents: b.cents + 1 } } }"
    bills.edit({"on show": f"{raised} on show"})
    assert [m.number for m in bills.migrations()] == [1, 2, 3]
    assert bills.migrations()[0].digests == digest
    with bills.started() as call:
        assert shown(call)[1] == [TEA | {"cents": 501}]


def test_an_incompatible_edit_is_an_error_that_names_the_command(bills):
    bills.release(NO_NOTE)
    bills.edit({"cents: Int": "cents: String"})
    (error,) = bills.errors()
    assert (error.code, error.fix) == ("E395", "run `soma migrate --write`")
    assert error.message == (
        "'bills' has changed since migration 1 of 'Bills':"
        " field 'cents' of 'Bill': Int is String now"
    )
    bills.deploy()  # the edit is committed, so only the snapshot shows it
    bills.release({}, "old.cents")
    (error,) = bills.errors()
    assert error.message == "result of a conversion in migration 2: expected Bill, got OldBill"


def test_two_branches_with_one_number_are_rejected(bills):
    bills.edit(NO_NOTE)
    bills.write()
    other = bills.files[0].with_name("other_branch.cell")
    shutil.copy(bills.files[0], other)
    (error,) = bills.errors()
    assert error.message.startswith("migration 1 of cell 'Bills' is also declared at ")
    bills.edit({"note": "memo", "migrate 1": "migrate 2"}, other)
    bills.edit({"memo: String?": "memo: String"}, other)
    (error,) = bills.errors()
    assert (error.code, error.span.source.path) == ("E395", str(other))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"-> Bill": "-> Receipt"}, "'Receipt' belongs to the program, which will change"),
        ({'without(old, "note")': "show()"}, "show"),
        ({"// Before\n": "cell Other { }\n"}, "a migration file has one migration"),
    ],
)
def test_a_file_uses_nothing_of_the_program(bills, change, message):
    bills.release(NO_NOTE)
    bills.edit(change, bills.files[0])
    assert message in bills.errors()[0].message


def test_the_program_may_take_the_names_of_builtins_that_a_file_uses(bills):
    bills.release(NO_NOTE)
    digests = bills.migrations()[0].digests
    kinds = "cell type Kind { variants { Text, List } }\ncell Bills"
    bills.edit({"cell Bills": kinds, "on show": "on without(a: Int, b: Int) { a - b }\n on show"})
    assert bills.errors() == []
    assert bills.migrations()[0].digests == digests


def test_a_state_can_be_removed_twice_and_its_name_be_taken(project):
    blog = project("""
    cell Blog {
        memory { sums: Map<String, Int> [persistent] }
        state review { initial: open  open -> hidden  open -> spam }
        on move(id: String, to: String) { transition(id, to) }
        on show() { get_status("r") }
    }""")
    with blog.started() as call:
        call("move", "r", "spam")
    for _ in range(2):
        blog.edit({"  open -> spam }": " }"})
        blog.write()
        blog.fill("")
        blog.edit({"CHOOSE": "hidden"}, blog.files[-1])
        assert blog.write().startswith("nothing to write")
        blog.edit({"hidden }": "hidden  open -> spam }"})
        blog.deploy()
    digests = [migration.digests for migration in blog.migrations()]
    blog.edit({"open -> hidden": "spam [was hidden]\n"})
    assert [migration.digests for migration in blog.migrations()] == digests
    assert len(digests) == 2
    with blog.started() as call:
        assert call("show") == "spam"
    with blog.started(spec=compile_in_memory(read_runnable(f"{blog.root}/old/main.cell"))) as call:
        assert call("show") == "hidden"


SUMS = "memory { sums: Map<String, Int> [persistent] }"
BILL_LATER = "later _bill(500) [in 30d]"


@pytest.mark.parametrize(
    ("memory", "write"), [(SUMS, 'transition("r", "spam")'), (SUMS, BILL_LATER), ("", BILL_LATER)]
)
def test_new_data_that_has_only_states_or_jobs_is_not_migrated(project, memory, write):
    blog = project(f"""
    cell Blog {{
        {memory}
        state review {{ initial: open  open -> hidden  open -> spam }}
        migrate 1 {{
            convert state review {{ spam -> hidden }}
            convert jobs _bill(euros: Int) {{ fail(500, "converted") }}
        }}
        on fill() {{ {write} }}
        on unused() {{ later _bill(1) }}
        on _bill(cents: Int) {{ cents }}
        on show() {{ get_status("r") }}
    }}
    cell Other {{ {SUMS} }}""")
    spec = blog.spec()
    with blog.started(spec=spec) as call:
        call("fill")
        before = call("show")
    with blog.started(spec=spec) as call:
        call.finish()
        assert call("show") == before


def test_snapshots_are_no_part_of_the_program(bills, tmp_path):
    handlers = '    on cash() -> Method { Cash }\n    on draft() -> Bill? [GET "/draft"] { () }\n'
    bills.release(NO_NOTE | {"    on show": f"{handlers}    on show"})
    generated = generate(load(bills.main).program, Manifest())
    types = next(module.text for module in generated.modules if module.filename == "types.py")
    assert bills.soma("doc", bills.main, "-o", tmp_path / "site")[0] == 0
    texts = [generated.client.text, types, (tmp_path / "site" / "index.html").read_text("utf-8")]

    async def fetch():
        async with serving(program=bills.spec()) as harness:
            texts.append(json.dumps(await harness.client().json("GET", "/openapi.json")))

    run(fetch)
    for text in texts:
        assert "Bill" in text
        assert "OldBill" not in text
        assert "__Bills" not in text
    bills.edit({"bill: Map": "bill: OldBill"})
    assert "unknown type 'OldBill'" in bills.errors()[0].message


def test_the_tools_notice_a_new_file_and_leave_it_as_it_is(bills, monkeypatch):
    monkeypatch.setattr("somac.cli.base.file_watcher.POLL_SECONDS", 0)
    bills.release(NO_NOTE)
    bills.edit({"cents: Int": "cents: String"})
    watcher = FileWatcher(load(bills.main))
    assert "has changed since" in bills.soma("check", bills.main)[1]
    bills.write()
    assert watcher.changed() == str(bills.files[1])
    assert "is unfinished" in bills.soma("check", bills.main)[1]
    assert bills.soma("fmt", "--check", *bills.files)[0] == 0
    bills.fill("to_string(old.cents)")
    texts = [file.read_text() for file in bills.files]
    assert bills.soma("fix", bills.main)[0] == 0
    assert [file.read_text() for file in bills.files] == texts
    assert analyze_document(str(bills.files[1]), texts[1], {}).diagnostics == ()
    main = analyze_document(str(bills.main), text := bills.main.read_text(), {})
    for word in ("bills: Map", "title:", "Cash"):
        at = occurrence_at(main, str(bills.main), text.index(word))
        changes = rename_everywhere(*at, "Other" if word == "Cash" else "other", {})
        assert {change.source.path for change, _ in changes} == {str(bills.main)}
