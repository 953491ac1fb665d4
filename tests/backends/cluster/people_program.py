"""A program that copies personal data into each of the runtime's stores, and searches for it."""

from tests.support.waiting import wait_until

ERASED, KEPT = "erased-person", "kept-person"


def people(scale=""):
    return f"""cell People {{
    memory {{
        users: Map<String, Map> [persistent, versioned]
        follows: Map<(String, Int), Bool> [persistent]
        invariant users.get("root") == ()
    }}
    {scale and f"scale {{ {scale} }}"}
    state account {{ initial: new  new -> active  active -> closed }}
    after 1h in active {{ transition(_id, "closed") }}
    on join(id: String) {{
        users.set(id, {{ mail: id + "@old" }})
        users.set(id, {{ mail: id + "@example.org" }})
        follows.set((id, 7), true)
        transition(id, "active")
        progress("joined", id)
        later _greet(id) [unique("greet " + id)]
        users.get(id)
    }}
    on _greet(id: String) {{ "hello " + id }}
    on greeted(id: String) {{ job_status("greet " + id).state }}
    on joined() {{ sse_progress("joined") }}
    on by_mail(mail: String) {{ users.values |> filter(u => u.mail == mail) |> len() }}
    on fill(n: Int) {{
        for i in range(0, n) {{ users.set("u{{i}}", {{ mail: "{{i}}@{"x" * 200}" }}) }}
    }}
    on erase(id: String) {{
        users.delete(id)
        follows.delete((id, 7))
        forget(id)
    }}
    on rejoin(id: String) {{ forget(id)  transition(id, "active") }}
    on close(id: String) {{ transition(id, "closed") }}
}}"""


def post(node, handler, key=None, **arguments):
    """Call a handler on a `Node`, and return the response."""
    headers = {"Idempotency_Key": key} if key else {}
    return node.request("POST", f"/{handler}", arguments, **headers)


def join(node, name):
    assert post(node, "join", f"key-{len(name)}", id=name).status == 200
    wait_until(lambda: "done" in str(post(node, "greeted", id=name).body), "the job has run")


def files_with(marker, *folders):
    files = (file for folder in folders for file in folder.rglob("*") if file.is_file())
    return [str(file) for file in files if marker.encode() in file.read_bytes()]
