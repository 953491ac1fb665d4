"""Parts of a ticket shop, and the verdicts on the rules of a program."""

from somac.frontend.nodes import DataRule
from somac.frontend.program import sections
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.model_checker.selection import Selection
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts

SEATS = """cell type Quota { id: Int, size: Int, taken: Int }
cell type Hold { quota: Int, holder: String, seats: Int [gt(0)] }
cell type Wish { quotas: List<Int>, count: Int [ge(1), le(3)] }
cell Stock {
    memory {
        quotas: Map<Int, Quota> [persistent]
        holds: Map<(String, Int), Hold> [persistent, references(quota -> quotas, cascade)]
    }
    rule "r" for q in quotas {
        q.taken == (holds.values |> filter(h => h.quota == q.id) |> sum_by("seats"))
    }
    on open(size: Int [ge(0)]) { let id = next_id()  quotas.set(id, { id, size, taken: 0 }) }
    on reserve(holder: String, wishes: List<Wish>) {
        for wish in wishes { _take(wish.quotas, holder, wish.count) }
    }
    on release_all(holders: List<String>) { for holder in holders { _release(holder) } }
    on _take(ids: List<Int>, holder: String, seats: Int [gt(0)]) {
        for id in ids {
            let quota = quotas[id] ?? fail(409, "not for sale")
            quotas.set(id, { ...quota, taken: quota.taken + seats })
            let before = holds[(holder, id)]?.seats ?? 0
            holds.set((holder, id), { quota: id, holder, seats: before + seats })
        }
    }
    on _release(holder: String) {
        for hold in holds.values |> filter(h => h.holder == holder) {
            let quota = quotas[hold.quota] ?? fail(500, "no quota")
            quotas.set(quota.id, { ...quota, taken: quota.taken - hold.seats })
            holds.delete((holder, hold.quota))
        }
    }
}"""
REFUNDS = """cell type Payment { id: String, order: Int, amount: Int, refunded: Int }
cell type Refund { id: Int, payment: String, amount: Int, state: String }
cell type Charge { id: String, order: Int, price: Int [gt(0)], count: Int [gt(0)] }
cell Payments {
    memory {
        payments: Map<String, Payment> [persistent]
        refunds: Map<Int, Refund> [persistent, references(payment -> payments, cascade)]
    }
    rule "r" for (id, p) in payments {
        p.refunded == (
            refunds.values
                |> filter(r => r.payment == id && r.state != "failed")
                |> sum_by("amount")
        )
    }
    on receive(notice: String) {
        let { id, order, price, count } = from_json(notice, Charge)
        if !payments.has(id) { payments.set(id, { id, order, amount: price * count, refunded: 0 }) }
    }
    on refund(order: Int, amount: Int [gt(0)]) {
        let rest = amount
        for payment in payments.values |> filter(p => p.order == order) {
            let part = min(rest, payment.amount - payment.refunded)
            if part > 0 { _start(payment.id, part)  rest -= part }
        }
    }
    on _start(payment: String, amount: Int) {
        _book(payment, amount)
        let id = next_id()
        refunds.set(id, { id, payment, amount, state: "requested" })
        later _send(id, payment, amount) [row refunds[id]]
    }
    on _book(id: String, amount: Int) {
        let payment = payments[id] ?? fail(404, "no such payment")
        payments.set(id, { ...payment, refunded: payment.refunded + amount })
    }
    on _send(id: Int, payment: String, amount: Int) [outside] {
        http_request("POST", "https://pay.example/refunds", { json: { payment, amount } })
    }
    on _send_done(id: Int, payment: String, amount: Int, reply: Map) { _settle(id, "done") }
    on _send_failed(id: Int, payment: String, amount: Int, error: Map) {
        _settle(id, "failed")
        _book(payment, -amount)
    }
    on _settle(id: Int, state: String) {
        let refund = refunds[id] ?? fail(404, "no such refund")
        refunds.set(id, { ...refund, state })
    }
}"""


def verdicts_on(program, manifest=None):
    """Return the finding of each rule. Foreign keys get a proof only on request."""
    rules = [rule for cell in program.all_cells for rule in sections(cell, DataRule)]
    selection = Selection(requested=frozenset(rule.name for rule in rules))
    report = with_verdicts(
        VerifyReport(),
        program,
        manifest or Manifest(),
        RunOptions(selection=selection, is_short=True),
    )
    return {finding.prop: finding for finding in report.findings if finding.kind == "rule"}


def finding_on(source):
    return verdicts_on(load_text(source).program)["r"]
