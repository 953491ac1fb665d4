"""What the last caller of a trace is entitled to: by their relations to others, or by a secret."""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

from somart.core.context.call_context import SYSTEM

from ....frontend import nodes as n
from ....frontend.program import Program
from ....resolve import resolve
from ....resolve.access.policy_gaps import PolicyGaps
from ....resolve.annotations.access_control import access_of
from .access_model import AccessModel, AccessStep, Call
from .program_state import State, key_parts, scalars_in
from .trace_step import with_names

_CREDENTIAL = re.compile(r"(?i)token|secret|signature|password|(?:^|_|api)(?:code|key|link|pin)$")
"""The names under which a value that a person has chosen may be a secret."""


class CallerKnowledge:
    """Tells strangers from related users, and secrets from other arguments."""

    def __init__(self, program: Program, model: AccessModel, gaps: PolicyGaps) -> None:
        self._program = program
        self._model = model
        self._facts = model.world.facts
        self._gaps = gaps
        self._accounts: dict[State, dict[str, set[int]]] = {}

    @cached_property
    def _literals(self) -> set[str]:
        """The strings in the program's source, without its tests."""
        written = resolve(self._program).written
        nodes = (*written(cell) for cell in self._program.cells if cell.kind != "test")
        return {node.value for node in nodes if isinstance(node, n.Str)}

    # --- Strangers --------------------------------------------------------------------------------

    def is_stranger(self, trace: Sequence[AccessStep]) -> bool:
        """Return whether nobody else has named the last caller or shares one of their claims."""
        user, _, claims = trace[-1].call.caller
        if self._is_special_in_tests(trace):
            return False
        names = set(scalars_in([user, *(claims or {}).values()]))
        may_sign_up = is_generated(user or "")
        for step in trace:
            other = step.call.caller
            if other.user == user or step.call.event.is_test_data:
                continue
            if names & set(scalars_in([step.call.event.args, [*(other.claims or {}).values()]])):
                return False
            if user and self._mentions(step.after - step.before, user):
                # Only the call by which anyone can open this account may store its id.
                is_known = other is SYSTEM or other.roles or is_generated(other.user or "")
                if is_known or not may_sign_up:
                    return False
                may_sign_up = False
        return not (user and self._mentions(trace[0].before, user))

    def _is_special_in_tests(self, trace: Sequence[AccessStep]) -> bool:
        """Return whether a test may have given the last caller more than a plain account."""
        user, _, claims = trace[-1].call.caller
        if user is None:
            return False
        rows = rows_of_test(trace)
        account = self.plain_accounts(rows).get(user, set())
        if user in self._model.world.test_users and (claims or not account):
            return True
        names = scalars_in([user, *(claims or {}).values()])
        return bool(rows) and any(self._mentions(rows - account, str(name)) for name in names)

    def plain_accounts(self, rows: State) -> dict[str, set[int]]:
        """Return those of a test's rows that stand for a sign-up, by their user.

        They are in a slot that a public route fills, and differ only in the name, so that none of
        them makes its user an administrator.
        """
        if rows not in self._accounts:
            accounts = self._accounts[rows] = {}
            for exposure in self._gaps.exposures:
                access = access_of(exposure.entry.handler) if exposure.entry.handler else None
                if "insert" not in exposure.operations or (access and access.user):
                    continue
                own = self._model.rows(rows, exposure.slot)
                users = {row: str(self._facts[row].key) for row in own}
                forms = {repr(self._facts[row].entry.value).replace(users[row], "") for row in own}
                if len(own) > 1 and len(forms) == 1:
                    for row in own:
                        if users[row] not in self._literals:
                            accounts.setdefault(users[row], set()).add(row)
        return self._accounts[rows]

    def _mentions(self, rows: Iterable[int], text: str) -> bool:
        """Return whether `text` occurs as a whole word in a key or value of `rows`."""
        stored = repr([(self._facts[row].key, self._facts[row].entry.value) for row in rows])
        return re.search(rf"\b{re.escape(text)}\b", stored) is not None

    # --- Secrets ----------------------------------------------------------------------------------

    def with_wrong_secrets(
        self, trace: Sequence[AccessStep], rows: Collection[int]
    ) -> Iterator[Call]:
        """Yield the last call with each secret that it presents for `rows` made wrong in turn."""
        call = trace[-1].call
        names = call.entry.info.given.params if call.entry else ()
        is_login = any(call.runs(entry) for entry in self._gaps.logins)
        arguments = dict(zip(names, call.event.args, strict=False))
        for name, value, changed in _with_each_wrong("", arguments):
            if (is_login and isinstance(value, str)) or self._is_secret(trace, rows, name, value):
                args = tuple(changed.values())
                yield call._replace(event=replace(call.event, args=args))

    def _is_secret(
        self, trace: Sequence[AccessStep], rows: Collection[int], name: str, value: str | int
    ) -> bool:
        """Return whether a stranger could not be expected to know an argument."""
        text = str(value)
        is_named = _CREDENTIAL.search(name) is not None
        is_in_rows = self._mentions(rows, text)
        if is_generated(text):
            is_id = is_in_rows and (text in self._keys(trace[-1].before) or name.endswith("id"))
            return is_named or not is_id
        is_default = is_in_rows and text in self._literals
        if not (is_named and text) or is_default:
            return False
        # A key only selects its row, unless a test has written it in place of a random one.
        stands_for_token = not text.isdecimal() and text in self._keys(rows_of_test(trace))
        return stands_for_token or text not in self._keys(rows)

    def _keys(self, rows: Iterable[int]) -> set[str]:
        return {str(part) for row in rows for part in key_parts(self._facts[row].key)}


def _with_each_wrong(name: str, value: object) -> Iterator[tuple[str, str | int, Any]]:
    """Yield each string and Int in `value` after its field's name, and `value` with another one."""
    if isinstance(value, dict):
        for field, part in value.items():
            for inner, scalar, changed in _with_each_wrong(str(field), part):
                yield inner, scalar, {**value, field: changed}
    elif isinstance(value, list):
        for index, item in enumerate(value):
            for inner, scalar, changed in _with_each_wrong(name, item):
                yield inner, scalar, [*value[:index], changed, *value[index + 1 :]]
    elif type(value) is int:
        yield name, value, value + 1
    elif isinstance(value, str):
        digit = "e" if value.startswith("f") else "f"  # A UUID stays valid.
        yield name, value, digit + value[1:]


def rows_of_test(trace: Sequence[AccessStep]) -> State:
    """Return the rows of the test's data from which a trace starts, if it does."""
    first = trace[0]
    return first.after - first.before if first.call.event.is_test_data else frozenset()


def is_generated(text: str) -> bool:
    """Return whether `text` contains a result of `uuid`."""
    return with_names(text) != text
