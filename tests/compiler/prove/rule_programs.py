"""Generates random programs with rules, which use as much of the language as the prover models."""

import random
import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import NamedTuple

KEYS = ("a", "b", "1")
STATES = ("s", "t", "u")
PARAMETERS = {
    "id: String": KEYS,
    "other: String": (*KEYS, "", '{"n": 1}'),
    "n: Int": (-3, -1, 0, 1, 1, 2, 5),
    "flag: Bool": (True, False),
    "opt: Int?": (None, 0, 2),
    "price: Decimal": (Decimal("0.5"), Decimal("-1.25"), Decimal(2)),
    "ids: List<String>": ([], ["a"], ["b", "a"], ["a", "a"]),
    "x: Any": (None, -1, 1, 1.5, "a", "", True, [], [1], {"n": 2}, {"error": "no"}),
}
"""The parameters of every handler, with the values that runs pass."""


class Generated(NamedTuple):
    """A program. It is `eventful` if only a search can try its batches, replicas or timeouts."""

    text: str
    eventful: bool


def generate_program(seed: int) -> Generated:
    return _Writer(seed).program()


def _without_unused(text: str) -> str:
    """Drop the helpers and slots that nothing uses, which would only take time to compile."""
    for name in ("_amount", "_checked"):
        if text.count(f"{name}(") == 1:
            text = re.sub(rf" *on {name}\(.*\n", "", text)
    for name in ("r", "w", "xs", "d", "log"):
        if not re.search(rf"\b{name}\.", text):
            text = re.sub(rf"\b{name}: (Map|List)<[^]]*]", "", text)
    return text


class _Writer:
    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._memory_rng = random.Random(f"memory {seed}")
        self._eventful = False
        self._names = {"id", "other", "n"}
        self._depth = 0
        self._variables = 0
        # Most programs stay with a few features, so that their rules are often true.
        self._features = set(self._rng.sample(sorted(_FEATURES), self._rng.randint(1, 3)))

    def _pick(self, *options: str | Callable[[], str]) -> str:
        option = self._rng.choice(options)
        return option if isinstance(option, str) else option()

    def _among(self, always: Sequence[Callable[[], str]], **features: list) -> str:
        extra = [one for name, some in features.items() if name in self._features for one in some]
        self._depth += 1
        found = self._pick(*always[:2]) if self._depth > 4 else self._pick(*always, *extra, *extra)
        self._depth -= 1
        return found

    def _rarely(self, *options: str) -> str:
        if "environment" not in self._features or self._rng.random() < 0.6:
            return ""
        self._eventful = True
        return self._pick(*options)

    # --- Declarations -----------------------------------------------------------------------------

    def program(self) -> Generated:
        rng, pick = self._rng, self._pick
        limit = pick("", "", ", immutable", ", capacity(2)") if "limits" in self._features else ""
        invariant = pick("", "invariant (p.get(_key) ?? 0) >= 0", "invariant _slot_len <= 2")
        # A run tries restarts and expiry itself, so they need no search and can be frequent.
        volatile = self._rarely(*_VOLATILE) or self._memory_rng.choice((*_VOLATILE[:2], *[""] * 4))
        effect = "{ effect { w.set(_id, _from) } }" if "keys" in self._features else ""
        parts = [
            f"memory {{ p: Map<String, Int> [persistent{limit}] {invariant if limit else ''} }}",
            f"memory {{ q: Map<String, Int> {volatile or '[persistent]'}",
            f"r: Map<String, Map> [persistent{', unique(s)' if limit else ''}]",
            "w: Map<String, String> [persistent]  xs: Map<String, List> [persistent]",
            "d: Map<String, Decimal> [persistent]  log: List<Int> [persistent] }",
            f"state m {{ initial: s  s -> t {effect}  t -> s  "
            + pick("t -> u", "* -> u", "t -> u { guard { p.has(_id) } }")
            + pick("", "  u -> s { effect { p.set(_id, (p.get(_id) ?? 0) - 1) } }")
            + " }",
            *(f'rule "rule {at}" {self._rule()}' for at in range(3)),
            "on _amount(key: String, more: Int = 1) { if p.has(key) { return p.get(key) } more }",
            'on _checked(n: Int) { if n < 0 { { error: "no" } } else { { value: n } } }',
            "on _price() { decimal(1) }",
            self._rarely("scale { replicas: 2  consistency: eventual }", *[""] * 3),
        ]
        for head, names in (
            (self._rarely("on init()"), ()),
            (self._rarely("after 1s in t"), ("_id",)),
            ("every 1min" if rng.random() < 0.2 else "", ()),
            ("on _job(id: String, n: Int)" if "jobs" in self._features else "", ("id", "n")),
        ):
            parts.append(head and f"{head} {self._body(names)}")
        self._names = {"id", "n"}
        first = pick("p.set(id, 1)", "q.set(id, 1)", "p.set(id, 1)  q.set(id, 1)", self._write)
        second = pick("", "", 'transition(id, "t")', self._write)
        parts.append(f"on fill(id: String, n: Int) {{ {first}  {second} }}")
        for at in range(rng.randint(1, 2)):
            declared = ["id: String", "other: String", "n: Int"]
            declared += (one for name in sorted(self._features) for one in _FEATURES[name])
            names = [one.partition(":")[0] for one in declared]
            parts.append(f"on h{at}({', '.join(declared)}) {self._body(names)}")
        parts += self._job_handlers() if "jobs" in self._features else ()
        parts += self._sweep() if "records" in self._features else ()
        if self._memory_rng.random() < 0.15 and not any("scale {" in part for part in parts):
            parts.append('rule "kept" [enforced] (p.get(_id) ?? 0) <= 1')
        lines = "".join(f"    {part}\n" for part in parts if part)
        return Generated(f"cell Random {{\n{_without_unused(lines)}}}\n", self._eventful)

    def _job_handlers(self) -> list[str]:
        """Return a handler that enqueues a job of either kind, and the callbacks."""
        head, names = "(id: String, n: Int", ("id", "n")
        parts = [
            f"on _job_failed{head}, error: Map) {self._body(names)}",
            f'on send{head}) [outside] {{ require n != 2 else "no"  {{ n: n }} }}',
            f"on send_done{head}, x: Any) {self._body((*names, 'x'))}",
            f"on send_failed{head}, error: Map) {self._body(names)}",
        ]
        self._names = set(names)
        job = self._pick("_job", "send")
        return [*parts, f"on begin{head}) {{ {self._write()}  later {job}(id, n) }}"]

    def _sweep(self) -> list[str]:
        """Return a loop whose iterations are independent only if each row holds its own key."""
        write = self._pick("r.delete(row.s)", "r.set(row.s, { ...r.get(row.s), n: row.n + 1 })")
        held = self._pick("id", "other")
        return [
            f"on keep(id: String, other: String) {{ r.set(id, {{ n: 1, s: {held} }}) }}",
            f"on sweep(n: Int) {{ for row in r.values {{ if row.n >= n {{ {write} }} }}  () }}",
        ]

    def _body(self, names: Sequence[str]) -> str:
        self._names = set(names)
        guards = [
            f'require ({self._condition()}) else "no"' for _ in range(self._rng.randint(0, 1))
        ]
        statements = [self._statement() for _ in range(self._rng.randint(1, 2))]
        if "loops" in self._features and names and self._rng.random() < 0.1:
            self._eventful = True
            self._names.add("key")
            statements.append(f"each 1 key in p.keys {{ {self._write()} }}")
            self._names.remove("key")
            statements.append(self._write())
        return "{ " + "\n        ".join((*guards, *statements)) + "\n        () }"

    def _rule(self) -> str:
        slot, bound = self._pick("p", "q"), self._pick("0", "0", "1", "2")
        self._names = {"_id"}
        return self._among(
            [
                lambda: f"({slot}.get(_id) ?? 0) {self._pick('>=', '<=', '!=')} {bound}",
                lambda: f"(p.get(_id) ?? 0) {self._pick('>=', '<=', '==')} (q.get(_id) ?? 0)",
                lambda: f'get_status(_id) != "{self._pick("t", "u")}" || {slot}.has(_id)',
                lambda: f"!p.has(_id) || {self._pick('', '!')}q.has(_id)",
                lambda: f"!{slot}.has(_id) || {self._condition()}",
                self._condition,
            ],
            records=[
                lambda: f"!r.has(_id) || r.get(_id).n >= {bound}",
                lambda: "(r.values |> count(row => row.s == _id)) <= 1",
                lambda: f"!w.has(_id) || {slot}.has(w.get(_id))",
            ],
            sums=[
                lambda: f"{slot}.len <= {self._pick('1', '2', 'q.len')}",
                lambda: f"({slot}.values |> reduce(0, (a, b) => a + b)) >= 0",
                lambda: f"({slot}.values |> count(e => e > 0)) <= {bound}",
            ],
            lists=[lambda: f"len(xs.get(_id) ?? []) <= {bound}", lambda: f"log.len <= {slot}.len"],
            decimals=[lambda: "(d.get(_id) ?? 0) >= 0"],
        )

    # --- Statements -------------------------------------------------------------------------------

    def _statement(self) -> str:
        return self._among(
            [
                self._write,
                self._write,
                self._write,
                lambda: f"if {self._condition()} {{ {self._statement()} }}",
                lambda: f"if {self._condition()} {{ {self._write()} }} else {{ {self._write()} }}",
                lambda: f'require ({self._condition()}) else "no"',
            ],
            control=[
                lambda: f"if {self._condition()} {{ return () }}",
                lambda: f"try {{ if true {{ {self._write()}  {self._write()} }} else {{ () }} }}",
                lambda: f"if try {{ {self._number()} }}.error != () {{ {self._write()} }}",
                lambda: f"_checked({self._number()})?",
                lambda: f'match {self._key()} {{ "a" -> {self._write()} _ -> {self._write()} }}',
            ],
            loops=[self._loop, self._loop, self._accumulation],
            jobs=[self._later],
        )

    def _later(self) -> str:
        return f"later _job(to_string({self._key()}), {self._number()})"

    def _loop(self) -> str:
        items = self._pick(
            "p.keys", "q.keys", '["a", "b"]', *(["ids"] if "ids" in self._names else [])
        )
        outer = set(self._names)
        self._names = {"key", *(outer if self._rng.random() < 0.5 else ())}
        jump = self._pick("", "", "", "break", "continue", "return ()")
        leave = jump and f"if {self._condition()} {{ {jump} }}"
        body = f"{leave}  {self._write() if self._rng.random() < 0.8 else ''}"
        self._names = outer
        return f"for key in {items} {{ {body} }}"

    def _accumulation(self) -> str:
        self._variables += 1
        name = f"v{self._variables}"
        change = self._pick("+= e", "-= 1", "= e", "*= 2", "/= 2")
        loop = self._pick(
            f"for e in p.values {{ if e > 0 {{ {name} {change} }} }}",
            f"for e in range(0, 2) {{ {name} {change} }}",
            f"while {name} > 1 {{ {name} -= 2  {self._write()} }}",
        )
        return f"let {name} = {self._pick('0', '3')}  {loop}  q.set({self._key()}, {name})"

    def _write(self) -> str:
        slot, key = self._pick("p", "q"), self._key()
        return self._among(
            [
                lambda: f"{slot}.set({key}, {self._number()})",
                lambda: f"{slot}.delete({key})",
                lambda: f"{slot}.set({key}, ({slot}.get({key}) ?? 0) + {self._number()})",
                lambda: f'transition({key}, "{self._pick(*STATES)}")',
            ],
            records=[
                lambda: f"r.set({key}, {{ n: {self._number()}, s: {self._key()} }})",
                lambda: f"r.set({key}, {{ ...r.get({self._key()}), n: {self._number()} }})",
                lambda: f"r.set({key}, {{ ...r.get({key}), s: {self._key()} }})",
                lambda: f"w.set({key}, {self._key()})",
                lambda: f"{self._pick('r', 'w')}.delete({key})",
            ],
            lists=[
                lambda: f"xs.set({key}, push(xs.get({key}) ?? [], {self._number()}))",
                lambda: f"xs.set({key}, (xs.get({key}) ?? []) |> {self._list_stage()})",
                lambda: f"log.append({self._number()})",
            ],
            control=[lambda: f"forget({key})"],
            decimals=[lambda: f"d.set({key}, (d.get({key}) ?? 0) + {self._decimal()})"],
            dynamic=[lambda: f"{self._pick('p', 'r', 'w')}.set({key}, {self._name('x', '()')})"],
        )

    # --- Expressions ------------------------------------------------------------------------------

    def _name(self, name: str, otherwise: str) -> str:
        return name if name in self._names else otherwise

    def _key(self) -> str:
        names = sorted(self._names & {"id", "other", "_id", "key"}) or ['"a"']
        return self._among(
            [lambda: names[0], lambda: self._pick(*names), lambda: self._pick(*names, '"b"')],
            keys=[
                lambda: self._name("n", "1"),
                lambda: '"k{' + self._pick(*(name for name in names if name != '"a"'), "1") + '}"',
                lambda: "next_id()" if "id" in self._names else '"1"',
                lambda: f"lowercase({names[0]})",
            ],
            records=[lambda: f'(w.get({names[0]}) ?? "a")'],
        )

    def _decimal(self) -> str:
        return self._pick(self._name("price", "decimal(1.5)"), "decimal(0.25) * 2", "1")

    def _list_stage(self) -> str:
        return self._pick(
            "drop(1)", "take(1)", "filter(e => e > 0)", "map(e => e + 1)", "reverse()"
        )

    def _number(self) -> str:
        slot, number = self._pick("p", "q"), self._number
        return self._among(
            [
                lambda: self._name("n", "1"),
                lambda: self._pick("0", "1", "2", "(0 - 1)"),
                lambda: f"({slot}.get({self._key()}) ?? 0)",
            ],
            arithmetic=[
                lambda: f"({number()} {self._pick('+', '-', '*', '%', '/')} {number()})",
                lambda: f"{self._pick('min', 'max', 'idiv')}({number()}, {number()})",
                lambda: f"{self._pick('abs', 'round', 'to_int')}({number()})",
                lambda: f"clamp({number()}, 0, {number()})",
            ],
            control=[
                lambda: f"_amount(to_string({self._key()}))",
                lambda: f"(if {self._condition()} {{ {number()} }} else {{ {number()} }})",
                lambda: f"(match {number()} {{ 0 -> 1  1..2 -> 0  k if k > 2 -> k  _ -> 2 }})",
            ],
            sums=[
                lambda: f"{slot}.len",
                lambda: f"({slot}.values |> count(e => e >= {self._pick('0', '1')}))",
                lambda: f"({slot}.values |> reduce(0, (a, b) => a + b))",
                lambda: f"len({slot}.keys |> filter(e => q.has(e)))",
                lambda: '(r.values |> sum_by("n"))',
            ],
            records=[lambda: f"r.get({self._key()}).n"],
            lists=[
                lambda: f"len(xs.get({self._key()}) ?? [])",
                lambda: f"({self._pick('first', 'last')}(xs.get({self._key()}) ?? []) ?? 0)",
                lambda: "log.len",
            ],
            dynamic=[
                lambda: self._name("x", "1.5"),
                lambda: self._name("opt", "()"),
                lambda: f"{slot}.get({self._key()})",
                lambda: f"{self._name('x', '({ n: 1 })')}.n",
            ],
        )

    def _condition(self) -> str:
        slot, number, condition = self._pick("p", "q"), self._number, self._condition
        return self._among(
            [
                lambda: f"{number()} {self._pick('<', '<=', '>', '>=', '==', '!=')} {number()}",
                lambda: f"{self._pick('', '!')}{slot}.has({self._key()})",
                lambda: f"{self._name('n', '1')} > 0",
                lambda: (
                    f"get_status({self._key()}) {self._pick('==', '!=')} "
                    + f'"{self._pick(*STATES)}"'
                ),
                lambda: f"(({condition()}) {self._pick('&&', '||')} ({condition()}))",
            ],
            sums=[lambda: f"({slot}.values |> {self._pick('any', 'all')}(e => e > 0))"],
            keys=[lambda: f"{self._key()} {self._pick('==', '!=', '<')} {self._key()}"],
            lists=[lambda: f"contains(xs.get({self._key()}) ?? [], {number()})"],
            decimals=[lambda: f"(d.get({self._key()}) ?? 0) + {self._decimal()} >= 0"],
            dynamic=[lambda: self._name(self._pick("x", "flag", "opt"), "true")],
        )


_VOLATILE = ("[ephemeral]", "[persistent, ttl(5s)]", "[capacity(1), evict(lru)]")
_FEATURES = {
    "arithmetic": (),
    "control": (),
    "decimals": ("price: Decimal",),
    "dynamic": ("x: Any", "flag: Bool", "opt: Int?"),
    "environment": (),
    "jobs": (),
    "keys": (),
    "limits": (),
    "lists": (),
    "loops": ("ids: List<String>",),
    "records": (),
    "sums": (),
}
"""The groups of constructs, with the parameters that they need."""
