"""The `eval` command: runs code on a node, once or for each input of an interactive session."""

import json
import sys
from collections.abc import Callable
from dataclasses import dataclass

from ..core.base import limits
from ..core.base.log_escaping import printable
from ..core.base.system import optional_module
from .bus_client import NodeEndpoint, operator_name
from .cluster import query_node, report_no_response
from .parameters import StatedUser, UsageError
from .terminal import next_input, print_error, print_stderr, print_stdout
lazy from ..core.protocols.wire.messages import EVAL, Command, Done, Status

_SECONDS = limits.EVAL_COMPILE_SECONDS + 3 * limits.EVAL_SECONDS
NO_CODE = "there is no code to run: pass it after HOST:PORT, or on standard input"
_HELP = """\
Each input is one transaction. Enter an expression, or `let x = …` to define a variable.
:quit        exit (or Ctrl-D)"""


@dataclass
class RemoteSession:
    """The options of `soma eval`. `variables` are those of a REPL, in the node's encoding."""

    endpoint: NodeEndpoint
    cell: str
    write: bool
    as_json: bool
    skip_rules: bool = False
    caller: StatedUser | None = None
    as_literal: bool = False
    variables: list[str] | None = None

    def run(self, code: str) -> int:
        """Run code as one transaction and print its result. Return the exit code."""
        request = {"code": code, "by": operator_name(), "cell": self.cell, "write": self.write}
        request["skip_rules"] = self.skip_rules
        request["literal"] = self.as_literal
        if self.caller is not None:
            request["by"] = {"operator": request["by"], **self.caller._asdict()}
        payload = json.dumps({**request, "json": self.as_json, "variables": self.variables})
        replies: list[Done | Status] = []
        failed = query_node(
            self.endpoint, Command(EVAL, "", payload), (Done, Status), replies, _SECONDS
        )
        if failed or not replies:
            return report_no_response(self.endpoint, failed)
        if isinstance(replies[0], Done):
            print_error(printable(replies[0].text))
            return 1
        response = json.loads(replies[0].json)
        if self.as_literal and not response.get("literal"):
            print_error("the code has run, but the node's version of Soma prints no literals")
            return 1
        self.variables = response["variables"]
        result = response["result"]
        if result is None and self.variables is None and not self.write:
            result = "()" if self.as_literal else "null"  # a REPL is silent after a `let`
        if result is not None and self.as_literal:
            print_stdout(result)  # it has no control characters, and must not be shortened
        elif result is not None:
            # Stored strings come from users, and must not control the operator's terminal.
            lines = result.split("\n")
            print_stdout("\n".join(map(printable, lines)) if sys.stdout.isatty() else result)
        if self.write and response["rows"]:
            noun = "row" if response["rows"] == 1 else "rows"
            print_stderr(f"committed {response['rows']} {noun}")
        for warning in response["warnings"]:
            print_stderr(f"warning: {printable(warning)}")
        return 0

    def interact(self, has_open_bracket: Callable[[str], bool]) -> int:
        """Run each input until `:quit`. Input that is not from a terminal ends at an error.

        Raises UsageError if such input has no code.
        """
        self.variables = ["json", "{}"]
        has_run = False
        if is_terminal := sys.stdin.isatty():
            if failed := query_node(self.endpoint, None, Status, []):
                return failed
            optional_module("readline")  # gives `input` history and line editing
            mode = "each input commits" if self.write else "read-only"
            print_stderr(f"{self.endpoint.address}, {mode}; :help for help")
        while (text := next_input(has_open_bracket)) is not None:
            if text.strip() in (":quit", ":q"):
                break
            if text.lstrip().startswith(":"):
                print_stdout(_HELP)
            elif text.strip():
                has_run = True
                if (code := self.run(text)) and not is_terminal:
                    return code
            sys.stdout.flush()
        if not (has_run or is_terminal):
            raise UsageError(NO_CODE)
        return 0
