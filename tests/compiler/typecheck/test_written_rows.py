"""The rows that handlers write to an untyped slot count once, in any order of their fields."""

PROGRAM = """cell Jobs {
    memory { jobs: Map<String, Map> }
    on submit(id: String) { jobs.set(id, { id, submitted: idiv(now_ms(), 1000), due: utc_now() }) }
    on take(id: String) { jobs.set(id, { ..._row(id), worker: "w" }) }
    on report(id: String) { jobs.set(id, { ..._row(id), progress: 1 }) }
    on retry(id: String) { jobs.set(id, { ..._row(id), tries: _row(id).tries + 1 }) }
    on _row(id: String) -> Map { jobs.get(id) ?? {} }
}"""


def test_handlers_that_each_add_a_field_leave_the_check_conclusive(soma_on):
    soma_on(PROGRAM, "check").check()
