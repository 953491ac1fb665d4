"""The rows that handlers write to an untyped slot count once, in any order of their fields."""

PROGRAM = """cell Jobs {
    memory { jobs: Map<String, Map> }
    on submit(id: String) { jobs.set(id, { id, submitted: now(), due: utc_now() }) }
    on take(id: String) { jobs.set(id, _row(id) |> with("worker", "w")) }
    on report(id: String) { jobs.set(id, _row(id) |> with("progress", 1)) }
    on retry(id: String) { jobs.set(id, _row(id) |> with("tries", _row(id).tries + 1)) }
    on _row(id: String) -> Map { jobs.get(id) ?? map() }
}"""


def test_handlers_that_each_add_a_field_leave_the_check_conclusive(soma_on):
    soma_on(PROGRAM, "check").check()
