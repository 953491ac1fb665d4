"""The error for a workflow's partial read names an edit that a workflow can make."""

from tests.compiler.access.check_errors import codes_of, errors_of

PROGRAM = """
cell type Order { owner: String }
cell Shop [user] {
    memory { orders: Map<String, Order>, log: List<Int> [public] }
    policy "private" for o in orders { o.owner == caller.user }
    workflow ship(id: String) [public] {
        step waiting: sleep 1h
        step noting: note(%s)
    }
    on note(count: Int) { log.append(count) }
    on buy(id: String) [POST "/orders"] { ship(id) }
    %s
}"""


def test_a_workflow_accepts_the_read_in_a_helper():
    [error] = errors_of(PROGRAM % ("orders.len", ""))
    assert error.fix.endswith("move this to a helper with `[per_user]`")
    assert not codes_of(PROGRAM % ("own()", "on own() [per_user] { orders.len }"))
