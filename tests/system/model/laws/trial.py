"""One trial: the service of a seed, run plainly and under some laws, and the two runs compared."""

import json
import re
import traceback
from copy import deepcopy
from functools import cached_property
from itertools import zip_longest
from random import Random

from somac.frontend.diagnostics import Severity
from tests.support.postgres import PROGRAMS
from tests.system.model.features.base import Mismatch, expect
from tests.system.model.laws.constructs import DRAWN_IDS, MISTAKES, add_mistake, generate_service
from tests.system.model.laws.deployment import Deployment
from tests.system.model.laws.service_program import Call
from tests.system.model.laws.transformations import LAWS

MISTAKE_SHARE = 0.25
"""The share of programs that are also checked with a mistake in them."""
_UNSTABLE_COLUMNS = ("since", "at", "node")


class LawTrial:
    """`laws` are names in `LAWS`. Without them, the seed chooses."""

    def __init__(self, seed, laws=None):
        self.seed = seed
        self.program = generate_service(seed)
        self.calls = self.program.draw_calls()
        self.laws = self._draw_laws() if laws is None else [name for name in LAWS if name in laws]
        rng = self._rng("mistake")
        self.mistake = rng.choice(list(MISTAKES)) if rng.random() < MISTAKE_SHARE else None
        self._last_program = self.program

    def _rng(self, purpose):
        """Return a sequence that stays the same when other laws are added or dropped."""
        return Random(f"{purpose}/{self.seed}")

    def admitted_laws(self):
        """Return the laws that this program can run under, on this machine."""
        return [
            name
            for name, law in LAWS.items()
            if self.program.traits.isdisjoint(law.excludes)
            and name not in self.program.excluded_laws
            and (PROGRAMS or not law.needs_postgres)
        ]

    def _draw_laws(self):
        drawn = []
        for name in self.admitted_laws():
            is_excluded = any(other in drawn for other in LAWS[name].excludes)
            if not is_excluded and self._rng(f"draw {name}").random() < LAWS[name].share:
                drawn.append(name)
        return drawn or ["restart"]

    def mismatch(self):
        """Return the first difference that the laws make, or "" if they make none."""
        try:
            if self.mistake:
                self.compare_with_mistake(self.mistake)
            self._compare(self.plain_run, self._run(self.laws))
        except Mismatch as mismatch:
            return str(mismatch)
        except Exception:  # of the compiler or a command, which needs its seed and program too
            return f"crash: {traceback.format_exc()}"
        return ""

    def compare_with_mistake(self, mistake):
        """Raise Mismatch unless a mistake gets the same errors with and without the laws."""
        self._compare(self._check_mistake(mistake, []), self._check_mistake(mistake, self.laws))

    @cached_property
    def plain_run(self):
        """The observations of one file, served from source by one undisturbed node on SQLite."""
        return self._run([])

    def _transform(self, deployment, laws):
        self._last_program = deployment.program
        for name in laws:
            if not LAWS[name].interrupts:
                LAWS[name].apply(deployment, self._rng(name))

    def _check_mistake(self, mistake, laws):
        with Deployment(deepcopy(self.program)) as deployment:
            add_mistake(deployment.program, mistake)
            self._transform(deployment, laws)
            diagnostics = deployment.check()
        expect(_errors(diagnostics), f"accepted: the mistake '{mistake}' is no error")
        return {"diagnostics": _kinds(diagnostics)}

    def _run(self, laws):
        """Run the calls, and return lists of observations by their subject."""
        with Deployment(deepcopy(self.program)) as deployment:
            self._transform(deployment, laws)
            diagnostics = deployment.check()
            expect(not _errors(diagnostics), f"rejected: {_errors(diagnostics)}")
            deployment.launch()
            responses = self._play(deployment, laws)
            openapi = _openapi_lines(_unprefixed(deployment.send(Call("GET", "/openapi.json"))[2]))
            rows = _stored_rows(deployment.export("jsonl"))
            deployment.stop()
        return {
            "diagnostics": _kinds(diagnostics),
            "responses": responses,
            "openapi": openapi,
            "stored data": [row for row in rows if not row["table"].endswith(".history")],
            "history": [row for row in rows if row["table"].endswith(".history")],
        }

    def _interruptions(self, laws):
        """Return the number of the call after which each interrupting law is applied."""
        names = (name for name in laws if LAWS[name].interrupts)
        return {name: self._rng(f"when {name}").randrange(len(self.calls)) for name in names}

    def _play(self, deployment, laws):
        responses, interruptions = [], self._interruptions(laws)
        for number, call in enumerate(self.calls):
            *head, body = deployment.send(call)
            responses.append((number, call, *head, _unprefixed(body)))
            for name in (name for name, after in interruptions.items() if after == number):
                LAWS[name].apply(deployment, self._rng(name))  # the call's jobs may still wait
            if call.method != "GET":
                deployment.settle()
        return responses

    def _compare(self, plain, transformed):
        laws = [LAWS[name] for name in self.laws]
        excused = {code for law in laws for code in law.may_report}
        for subject, expected in plain.items():
            actual = transformed[subject]
            if subject in ("stored data", "history") and "namesakes" in self.laws:
                expected, actual = _without_digests(expected), _without_digests(actual)
            if subject == "diagnostics":
                for kind in sorted(expected | actual):
                    before, after = expected.get(kind, []), actual.get(kind, [])
                    same = len(before) == len(after) or kind[0] in excused
                    expect(same, f"diagnostics: {kind} in only one run: {set(before) ^ set(after)}")
            elif subject != "history" or all(law.keeps_history for law in laws):
                for before, after in zip_longest(expected, actual):
                    expect(before == after, f"{subject}:\n  plain: {before}\n  laws:  {after}")

    def minimize(self, mismatch):
        """Drop the laws that a mismatch does not need, and return the mismatch that remains."""
        program = self._last_program
        for name in self.laws[::-1]:
            needed, self.laws = self.laws, [other for other in self.laws if other != name]
            remaining = self.mismatch()
            if remaining.partition(":")[0] == mismatch.partition(":")[0]:
                mismatch, program = remaining, self._last_program
            else:
                self.laws = needed
        self._last_program = program
        return mismatch

    def report(self, mismatch):
        """Minimize a failing trial, and return its program, its calls and how to repeat it."""
        mismatch = self.minimize(mismatch)
        lines = [f"// {path}\n{text}" for path, text in self._last_program.files().items()]
        lines += [f"{number:>3} {call}" for number, call in enumerate(self.calls)]
        lines += [f"{name} after call {at}" for name, at in self._interruptions(self.laws).items()]
        command = f"python -m tests.soak.law_campaign 1 {self.seed} --laws {' '.join(self.laws)}"
        return "\n".join([*lines, "", mismatch, f"to reproduce: {command}"])


def _unprefixed(text):
    """Remove the name of its file from each type that has a namesake."""
    return re.sub("(?:App|First|Second)(?=Draft|Item|Level)", "", text)


def _without_digests(rows):
    """Remove the digest from the positions and jobs of runs, since it includes type names."""
    rows = deepcopy(rows)
    for run in (row["value"] for row in rows if row["table"].endswith("__runs")):
        run["_position"] = re.sub(" [0-9a-f]{8}", "", run["_position"])
    for transition in (row for row in rows if row.get("handler")):
        transition["handler"] = re.sub("__v[0-9a-f]{8}", "", transition["handler"])
    return rows


def _errors(diagnostics):
    return [f"{d.code} {d.message}" for d in diagnostics if d.severity is Severity.ERROR]


def _kinds(diagnostics):
    """Return the messages by their code and severity."""
    kinds = {}
    for diagnostic in diagnostics:
        kinds.setdefault((diagnostic.code, diagnostic.severity.name), []).append(diagnostic.message)
    return kinds


def _openapi_lines(text):
    """Return the lines of each path and schema, with its name."""
    document = json.loads(text)
    parts = sorted((document["paths"] | document["components"]["schemas"]).items())
    parts = [part for part in parts if not part[0].startswith("Other")]  # added by `namesakes`
    return [(name, line) for name, part in parts for line in json.dumps(part, indent=0).split("\n")]


def _stored_rows(export):
    """Return the rows of an export in a fixed order, without times, node names and drawn ids."""
    with export.open(encoding="utf-8") as lines:
        next(lines)  # the record of migrations
        rows = [json.loads(line, parse_float=lambda digits: (digits,)) for line in lines]
    for row in rows:
        for column in _UNSTABLE_COLUMNS:
            row.pop(column, None)
    positions = {}
    for row in (row for row in rows if "position" in row):
        positions.setdefault(row["table"], []).append(row.pop("position"))
    for table, listed in positions.items():  # they only sort: a replicated List has timestamps
        expect(listed == sorted(set(listed)), f"stored data: {table} has the positions {listed}")
    drawn = [row for row in rows if row["table"].endswith(f".{DRAWN_IDS}")]
    for rank, row in enumerate(sorted(drawn, key=lambda row: row["key"])):
        row["key"] = rank
    return sorted(rows, key=lambda row: (row["table"], repr(row.get("key", row.get("id")))))
