"""The cluster law: a service responds alike on one node and through any node of three.

The service has several files, sessions and a timer besides its drawn constructs. If it lacks a
`scale` section somewhere, `check` must reject it, and the law must hold once that is added.
"""

import json
import traceback
from contextlib import closing
from http.client import HTTPConnection
from itertools import zip_longest
from random import Random

from somac.cli.pipeline.compile_pipeline import compile_in_memory
from somac.frontend.diagnostics import Severity
from tests.support.ports import free_port
from tests.system.model.features.base import Mismatch, expect
from tests.system.model.laws.constructs import generate_service
from tests.system.model.laws.deployment import Deployment
from tests.system.model.laws.nodes import TIMEOUT_SECONDS, SourceNode
from tests.system.model.laws.service_program import MAIN_CELL, USERS, Call

SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }"
FORMS = ("top_level", "forgotten", "each_cell")
"""Where `scale` is: at the top of the main file, in all cells but one, or in all cells."""
TIMER_CELL = "Metronome"
_TICK_MS = 400
"""Long enough that the pauses of a busy machine do not make three timers as slow as one."""
_IN_CALL_ORDER = ("/open_ticket",)
"""The routes that show the order of drawn ids, which is that of the calls only on one node."""


def _add_sessions(program):
    parameters = {"name": "String"}
    program.add_route("POST enter", parameters, "sign_in(name, [])", access="public", weight=0)


def _add_session_roles(program):
    """A role is given and withdrawn through any node, and used through any other."""
    program.add_slot("staff", "Map<String, Bool>", "public")
    program.add_section("""on roles_of(caller: Caller) -> List<String> [session_roles] {
        if staff.has(caller.user) { ["staff"] } else { [] }
        }""")
    request = {"req": "Request"}
    program.add_route("POST join_staff", request, "staff.set(req.user, true)", weight=0)
    program.add_route("POST leave_staff", request, "staff.delete(req.user)", weight=0)
    program.add_route("GET staff_roles", request, "req.roles", access="role(staff)", weight=0)
    for change in ("/join_staff", "/leave_staff") * 2:
        program.last_calls.append(Call("POST", change, None, USERS[0]))
        program.last_calls += [Call("GET", "/staff_roles", None, user) for user in USERS[:2]]


def _add_timer(program):
    """Nine ticks take at least seven periods, and only three if three nodes run the timer."""
    program.add_slot("beats", "Map<String, Int>", "public")
    program.add_section("""on is_beating() { (beats["left"] ?? 0) > 0 }
        on beat() {
        if is_beating() {
        beats.set("left", (beats["left"] ?? 0) - 1)
        beats.set("end", now_ms())
        }
        }""")
    program.add_section(f"every {_TICK_MS}ms {{ {MAIN_CELL}.beat() }}", cell=TIMER_CELL)
    body = 'beats.set("left", 9)\nbeats.set("start", now_ms())'
    program.add_route("POST start_beats", {}, body, weight=0)
    body = f'return (beats["end"] ?? 0) - (beats["start"] ?? 0) >= {6 * _TICK_MS}ms'
    program.add_route("GET beats_were_apart", {}, body, weight=0)
    for method, target in (("POST", "/start_beats"), ("GET", "/beats_were_apart")):
        program.last_calls.append(Call(method, target, None, USERS[0]))
    program.pending.append("is_beating()")
    program.routes = [route for route in program.routes if route.name != "pending"]
    access = "public, scan" + (", bypass_policies" if "policies" in program.traits else "")
    program.add_route("GET pending", {}, " || ".join(program.pending), access=access, weight=0)


class ClusterDeployment(Deployment):
    """Nodes that have joined the first with no other setting. Users present session cookies."""

    def __init__(self, program, size, rng):
        super().__init__(program)
        self._size, self._rng = size, rng
        self._members, self._cookies = [], {}

    def launch(self):
        spec = compile_in_memory(self._unit)
        for _ in range(self._size):
            self._port = free_port()
            seed = [f"--join=127.0.0.1:{port}" for port, _ in self._members[:1]]
            options = [f"--port={self._port}", f"--data={self.new_path()}", *seed]
            self._node = SourceNode(spec, {}, options)
            self.callback(self._node.stop)
            self._members.append((self._port, self._node))
            self._wait_until(self._is_ready, "start")

    def send_to_any(self, call):
        is_pinned = call.target in _IN_CALL_ORDER
        self._port, self._node = self._members[0] if is_pinned else self._rng.choice(self._members)
        return self.send(call)

    def _credentials(self, user):
        """Sign a user in on the node of their first call."""
        if user not in self._cookies:
            with closing(HTTPConnection("127.0.0.1", self._port, TIMEOUT_SECONDS)) as connection:
                connection.request("POST", "/enter", json.dumps({"name": user}))
                self._cookies[user] = connection.getresponse().headers["Set-Cookie"].split(";")[0]
        return {"Cookie": self._cookies[user]}


class ClusterTrial:
    """The seed chooses the form of `scale`, and the cell that is `forgotten` unless it is given."""

    def __init__(self, seed, forgotten=None):
        self.seed, self.form = seed, "forgotten" if forgotten else FORMS[seed % len(FORMS)]
        self.program = program = generate_service(seed)
        _add_sessions(program)
        if seed % 2 == 0:
            _add_session_roles(program)
        _add_timer(program)
        self.calls = program.draw_calls()
        rng = Random(f"cluster/{seed}")
        self.forgotten = forgotten
        if self.form == "forgotten" and not forgotten:
            self.forgotten = rng.choice(list(program.cells))
        self._distribute(rng)

    def _distribute(self, rng):
        program = self.program
        if self.form == "top_level":
            program.declarations.append(SCALE)
        else:
            for cell in program.cells.keys() - {self.forgotten}:
                program.add_section(SCALE, cell)
        program.moved = {
            position: rng.choice(["first", "second"])
            for position, source in enumerate(program.top_level())
            if source != SCALE and rng.random() < 0.8
        }

    def mismatch(self):
        """Return the first response that three nodes give differently, or "" if there is none."""
        try:
            for alone, together in zip_longest(self._run(1), self._run(3)):
                expect(alone == together, f"responses:\n  one node: {alone}\n  three: {together}")
        except Mismatch as mismatch:
            return str(mismatch)
        except Exception:
            return f"crash: {traceback.format_exc()}"
        return ""

    def _run(self, size):
        responses = []
        with ClusterDeployment(self.program, size, Random(f"nodes/{self.seed}")) as deployment:
            diagnostics = deployment.check()
            if self.forgotten and any(diagnostic.code == "W171" for diagnostic in diagnostics):
                self.program.add_section(SCALE, self.forgotten)
                diagnostics = deployment.check()
            errors = [d.message for d in diagnostics if d.severity is Severity.ERROR]
            expect(not errors, f"rejected: {errors}")
            deployment.launch()
            for number, call in enumerate(self.calls):
                responses.append((number, call, *deployment.send_to_any(call)))
                if call.method != "GET":
                    deployment.settle()
        return responses

    def report(self, mismatch):
        """Return the program, its calls, and how to repeat the trial."""
        lines = [f"// {path}\n{text}" for path, text in self.program.files().items()]
        lines += [f"{number:>3} {call}" for number, call in enumerate(self.calls)]
        command = f"python -m tests.soak.cluster_law_campaign 1 {self.seed}"
        return "\n".join([*lines, "", mismatch, f"to reproduce: {command}"])
