"""The commands, options, keys, routes, names and builtins of 0.8.0 are still there."""

import re
from pathlib import Path

import pytest

from tests.released.surface import PARTS, part_of

RELEASED = Path(__file__).with_name("surface.txt").read_text("utf-8").splitlines()

REMOVED_COMMANDS = "ast|describe|init|lint|parse|props|replay|tokens"
REMOVED = (
    rf"(command|option|argument|exit 0|json) soma ({REMOVED_COMMANDS})\b.*",
    r"option soma (run --record|fix --accept-changes)",
    r"exit 0 soma run --record .*",
    # The etcd backend, and the constructs of the prototype.
    r"soma\.toml \[cluster\] (endpoints|etcd_prefix|etcd_ca|etcd_cert|etcd_key)",
    r"soma\.toml \[(compute|agent)\]",
    r"python somart\.(EtcdSpec|Runtime(Connect|Emit|Entry|Start)|unsupported)",
    r"package name shop\.PROGRAM\.evidence",
    r"diagnostic (E150|W170|E180|E191|E192|W193|N194|E195|W196|N197|W271)",
    # The older dialects.
    r"package name shop\.PROGRAM\.(edition|unique_per_handler|isolates_tests)",
    r"package name shop\.PROGRAM\.(strict_job_status|needs_start_hook)",
    r"diagnostic (A301|A303|A305|A345|A347|A348|A351|A360)",
    # States and jobs are always durable.
    r"diagnostic (A312|A332)",
    # Code in `try` is checked like any other, and `soma fix` fails while errors remain.
    r"diagnostic A313",
    r"exit 0 soma fix bad\.cell",
    # Former names of modules, and what only the generated code of earlier releases used.
    r"python somart\.(Arrow|ops\.record|node\.main|tracing\.locate|Slot\.among|Slot\.first)",
    r"python somac\.(frontend\.load\.load|fixing\.(find_fixes|apply_edits)|linting\.lint)",
    r"python somac\.verify\.verify",
    # `[native]`, `[sampled]`, `[verify.rules]` and single assertions.
    r"python somart\.(TestAssert|test_assert)",
    r"builtin \w+\(.*\) \[native\]|python somart\.native|diagnostic E220",
    r"property sampled|soma\.toml \[verify\.rules\].*",
    # The spellings that have a replacement in `foreign_syntax.toml`.
    r"builtin (list|with|merge|top|bottom|nth|substring|filter_by|count_by|pluck)\(.*\)",
    r"builtin (now|format_date|ln|load|include|par_read_files|(par_)?word_count)\(.*\)",
    r"builtin (is_type|is_a|http_get|http_post)\(.*\)|builtin map\((key.*)?\)",
    r"slot \.(size|count|all|entries|put|push|remove|contains)\b.*",
    r"python somart\.std\.with_|diagnostic A310",
)
"""Patterns of the lines that the changelog lists as removed."""

FIELDS = re.compile(r" \{(.*)\}$")


def is_removed(line: str) -> bool:
    return any(re.fullmatch(pattern, line) for pattern in REMOVED)


def is_there(line: str, now: set[str]) -> bool:
    """Whether this version has the same; an answer may have fields beside those that it had."""
    if line in now:
        return True
    fields = FIELDS.search(line)
    return fields is not None and any(
        other.startswith(line[: fields.start()] + " {")
        and set(fields[1].split(", ")) <= set(FIELDS.findall(other)[0].split(", "))
        for other in now
    )


@pytest.mark.slow
@pytest.mark.parametrize("part", PARTS)
def test_the_released_surface_is_intact(
    part: str, tmp_path: Path, script_soma: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tests.released.surface.SOMA", str(script_soma))
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    folder = tmp_path / part
    folder.mkdir()
    released = [line for line in RELEASED if part_of(line) == part]
    there = set(PARTS[part][0](folder))
    assert released
    gone = [line for line in released if not is_there(line, there)]
    assert gone == [line for line in released if is_removed(line)]
