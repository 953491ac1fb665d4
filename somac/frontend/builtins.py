"""The catalogue of builtin functions, with the compile-time properties of each.

A call resolves to a builtin only if it has at least `min_args` arguments. Otherwise resolution
continues with the handlers. Each builtin is documented in `somac/reference/builtins.txt`.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Flag
from typing import Any

from .lazy_dataclass import Frozen

MODEL_CALLS = "model calls"
LINEAR_ALGEBRA = "linear algebra and risk functions"


class Effect(Flag):
    """What an operation does besides computing its result. See `somac.resolve.effects`."""

    NONE = 0
    READ_SLOT = 1 << 0
    WRITE_SLOT = 1 << 1
    READ_STATE = 1 << 2  # the first argument of a builtin with a state effect is the entity's id
    TRANSITION = 1 << 3
    FORGET = 1 << 4
    NEXT_ID = 1 << 5
    READ_JOBS = 1 << 6
    ENQUEUE = 1 << 7
    CANCEL = 1 << 8
    EMIT = 1 << 9
    PUBLISH = 1 << 10
    SIGN_IN = 1 << 11
    SIGN_OUT = 1 << 12
    READ_STREAM = 1 << 13
    WRITE_STREAM = 1 << 14
    COMMIT = 1 << 15  # `each` commits between its steps
    CLOCK = 1 << 16
    RANDOM = 1 << 17
    ENVIRONMENT = 1 << 18  # depends on the node's configuration or on the running job
    PRINT = 1 << 19
    SLEEP = 1 << 20
    WORKER = 1 << 21  # waits for a worker thread
    READ_FILE = 1 << 22
    WRITE_FILE = 1 << 23
    NETWORK = 1 << 24
    SEND = 1 << 25  # may change another system
    SUBSCRIBE = 1 << 26  # lets a peer call handlers
    DELEGATE = 1 << 27
    PYTHON = 1 << 28
    INDIRECT_CALL = 1 << 29  # may call a lambda that was created elsewhere

    ANY = 2 * INDIRECT_CALL - 1  # INDIRECT_CALL stays the highest bit
    IMPURE = ANY & ~INDIRECT_CALL  # a lambda's effects count where it is created
    WRITE_STATE = TRANSITION | FORGET
    STATE = READ_STATE | WRITE_STATE
    WRITE_JOBS = ENQUEUE | CANCEL
    SESSION = SIGN_IN | SIGN_OUT
    STREAM = READ_STREAM | WRITE_STREAM
    STATEMENT = EMIT | WRITE_JOBS | COMMIT
    WRITE_DATA = WRITE_SLOT | WRITE_STATE | WRITE_JOBS
    TRANSACTIONAL = WRITE_DATA | NEXT_ID | EMIT | PUBLISH | SESSION
    """The changes that need a transaction."""
    IRREVOCABLE = SEND | WRITE_FILE | SUBSCRIBE
    """The changes that survive a rollback, and are repeated if the transaction is retried."""
    CHANGES = TRANSACTIONAL | IRREVOCABLE | WRITE_STREAM
    REPEATABLE = READ_SLOT | READ_STATE | CLOCK | ENVIRONMENT
    """The reads that a filter may make if the compiler is to repeat or skip it."""


class Builtin(Frozen):
    """The compile-time properties of a builtin function.

    * `convention` is how generated code calls it: "plain", "async", or "context" for a method of
      the cell.
    * `result` is the result type, or None if it varies.
    * `pipe` is False if the name cannot be the right side of a pipe.
    * Arguments beyond `max_args` are evaluated and ignored.
    * Arguments from index `pairs` on are alternating keys and values.
    * A `lambda_only` name is a builtin only if one of its arguments is a lambda.
    * A `late` builtin was added after programs already existed. For compatibility, handlers,
      variables and literal text in braces take precedence over it.
    """

    name: str
    min_args: int = 0
    effects: Effect = Effect.NONE
    result: str | None = None
    family: str = "core"
    native_only: bool = False
    supported: bool = True
    pipe: bool = True
    max_args: int | None = None  # None: unlimited
    pairs: int | None = None
    lambda_only: bool = False
    late: bool = False
    convention: str = "plain"

    @property
    def yields_to_handlers(self) -> bool:
        """Whether a call without a lambda goes to a handler of the same name, if there is one."""
        return self.late or self.lambda_only or not self.supported


# Each entry is a builtin's name, its minimum number of arguments and its result type.
_PURE: dict[str, str] = {
    "core": """
        to_string 1 String, to_int 1, to_float 1, to_json 1 String, from_json 1, type_of 1 String,
        is_type 0 Bool, is_a 0 Bool, decimal 1""",
    "numbers": """
        abs 1, round 1 Int, floor 1 Int, ceil 1 Int, sqrt 1 Float, log 1 Float, ln 1 Float,
        log10 1 Float, exp 1 Float, pow 0 Float, min 1, max 1, clamp 0, idiv 0 Int, sum 1""",
    "bits": """
        band 2 Int, bor 2 Int, bxor 2 Int, bnot 1 Int, shl 2 Int, shr 2 Int, bit_test 2 Int,
        bit_set 2 Int, bit_clr 2 Int, bit_next 2 Int, bit_len 1 Int, gcd 2 Int, sqrt_int 1 Int,
        pow_mod 3 Int""",
    "strings": """
        len 1 Int, concat 0, split 0 List, replace 0 String, contains 0 Bool, starts_with 0 Bool,
        ends_with 0 Bool, lowercase 1 String, uppercase 1 String, trim 1 String, index_of 0 Int,
        substring 0, join 0, escape_html 0 String, str_len 1 Int, str_at 2 Int, str_eq 2 Bool""",
    "regular expressions": """
        regex_test 2 Bool, regex_find 2, regex_find_all 2 List, regex_split 2 List,
        regex_replace 3 String, regex_count 2 Int, regex_match 2 Int""",
    "formatting": "format_number 2 String, normalize 1 String",
    "lists": """
        list 0 List, push 0 List, nth 0, range 0 List, reverse 1 List, sort 1 List,
        flatten 1 List, zip 0 List, enumerate 1 List, distinct 1 List, top 0, bottom 0,
        take 0, drop 0 List, slice 0, first 1, last 1""",
    "maps": "map 0, with 0 Map, without 0 Map, merge 0",
    "queries": """
        filter_by 0 List, sort_by 0 List, group_by 0 Map, agg 0 List, sum_by 0, avg_by 0, min_by 0,
        max_by 0, count_by 0 Int, pluck 0 List, select 0 List, inner_join 0 List,
        left_join 0 List""",
    "time": "format_date 0 String, format_time 1 String, parse_time 1 Int",
    "dates": """
        date 1 String, datetime 1 String, date_parts 1 Map, add_days 2 String, add_months 2 String,
        days_between 2 Int""",
    "encodings": """
        sha256 1 String, sha512 1 String, sha1 1 String, md5 1 String, hmac 2 String,
        base64_encode 1 String, base64_decode 1 String, bytes 1, from_csv 1 List,
        to_csv 1 String, url_encode 1 String, url_decode 1 String, to_uuid 1""",
    "text in bulk": "word_count 0 Map, par_word_count 0 Map",
    "responses": "response 0 Map, html 0 Map, redirect 0 Map, sse 0 Map, markup 1",
    "templates": "render 0 String, render_each 0 String",
}

# Each row has a family, a calling convention, the effects, and entries as above.
_IMPURE = (
    ("core", "plain", Effect.PRINT, "print 0 Unit"),
    ("time", "plain", Effect.CLOCK, "now 0 Int, now_ms 0 Int, today 0 String"),
    ("dates", "plain", Effect.CLOCK, "utc_now 0 String"),
    ("randomness", "plain", Effect.RANDOM, "random 0, uuid 0 String"),
    ("surroundings", "plain", Effect.ENVIRONMENT, "env 1"),
    # Their result is tied to the node that sends it.
    ("responses", "plain", Effect.ENVIRONMENT, "stream_csv 1 Map, stream_jsonl 1 Map"),
    ("files", "plain", Effect.READ_FILE, "read_file 0, read_csv 0"),
    ("files", "plain", Effect.WRITE_FILE, "write_file 0, write_csv 0"),
    ("files", "plain", Effect.READ_FILE, "read_files 0 List, par_read_files 0 List"),
    ("templates", "plain", Effect.READ_FILE, "load_template 0 String, load 0 String"),
    ("templates", "plain", Effect.READ_FILE, "include 0 String"),
    ("state machines", "context", Effect.TRANSITION, "transition 0 Map"),
    ("state machines", "context", Effect.READ_STATE, "get_status 0 String"),
    ("state machines", "context", Effect.READ_STATE, "valid_transitions 0 List"),
    ("state machines", "context", Effect.FORGET, "forget 1 Bool"),
    ("core", "context", Effect.NEXT_ID, "next_id 0 Int"),
    ("events", "context", Effect.PUBLISH, "publish 0 Unit"),
    ("events", "context", Effect.DELEGATE, "delegate 0"),
    ("background jobs", "context", Effect.READ_JOBS, "job_status 1"),
    ("background jobs", "context", Effect.WRITE_STREAM, "progress 2 Unit"),
    ("background jobs", "context", Effect.READ_STREAM, "sse_progress 1 Map"),
    ("time", "async", Effect.SLEEP, "sleep 0 Unit"),
    ("HTTP client", "async", Effect.NETWORK, "http_get 0"),
    ("HTTP client", "async", Effect.NETWORK | Effect.SEND, "http_post 0, http_request 2 Map"),
    ("authentication", "plain", Effect.SIGN_IN, "sign_in 1 Unit"),
    ("authentication", "plain", Effect.SIGN_OUT, "sign_out 0 Unit"),
    ("authentication", "plain", Effect.CLOCK | Effect.ENVIRONMENT, "issue_token 1 String"),
    ("background jobs", "plain", Effect.ENVIRONMENT, "call_key 0"),
    ("authentication", "async", Effect.WORKER | Effect.RANDOM, "hash_password 1 String"),
    ("authentication", "async", Effect.WORKER, "check_password 2 Bool"),
    ("events", "async", Effect.NETWORK, "link 0 Map, ws_connect 0 Map"),
    ("events", "async", Effect.NETWORK | Effect.SUBSCRIBE, "subscribe 0 Map"),
    ("events", "async", Effect.NETWORK | Effect.SEND, "ws_send 0 Unit"),
)
_NATIVE_EFFECTS = {"read_stdin": Effect.READ_FILE, "write_str": Effect.PRINT}

_LATE = """
    issue_token sum url_encode url_decode to_uuid stream_csv stream_jsonl
    utc_now date datetime date_parts add_days add_months days_between
    sign_in sign_out hash_password check_password format_time parse_time sha256 sha512 sha1 md5 hmac
    base64_encode base64_decode uuid env http_request call_key markup from_csv to_csv bytes take
    drop slice first last progress sse_progress regex_test regex_find regex_find_all regex_split
    regex_replace regex_count regex_match format_number normalize decimal job_status forget"""
_LATE_NAMES = frozenset(_LATE.split())

ROW_STREAMS = ("stream_csv", "stream_jsonl")
"""The builtins whose response runs a query while it is sent."""

_LAMBDA_ONLY = "filter 0 List, find 0, any 0 Bool, all 0 Bool, count 0 Int, reduce 0"

_MODEL = """
    think, think_json, tokens_used, tokens_remaining, set_budget, approve, trace, clear_trace,
    clear_context, remember, recall"""

_MATRICES = """
    mat, rows, cols, zeros, ones, diag, eye, matrix, to_sampled, drop_sampled, sample_row,
    importance_sample_rows, svd_lowrank, regress_sgd, clean_covariance, quantile, var_historical,
    expected_shortfall_historical, var_gaussian, impact_sqrt"""

_NATIVE = """
    sin 1 Float, cos 1 Float,
    buffer 1, buffer_f 1, buf_get 2 Int, buf_set 3 Unit, buf_get_f 2 Float,
    buf_set_f 3 Unit, hashmap 0, hm_get 2 Int, hm_set 3 Unit, hm_inc 2 Unit, hm_has 2 Int,
    hm_len 1 Int, strbuf 0, sb_push 2 Unit, sb_push_int 2 Unit, sb_push_char 2 Unit, sb_len 1 Int,
    sb_finish 1 String, regex_count 2 Int, regex_match 2 Int, regex_replace 3 String,
    read_stdin 0 String, write_str 1 Unit, fold 0"""

# The maximum number of arguments that each builtin uses, including a piped value. Builtins that are
# not listed are variadic.
_MOST: dict[int, str] = {
    0: "now now_ms today next_id call_key uuid utc_now",
    1: """
        to_string to_int to_float to_json from_json type_of abs round floor ceil sqrt log ln log10
        exp bnot bit_len sqrt_int len lowercase uppercase trim escape_html str_len reverse flatten
        enumerate format_date sleep word_count par_word_count redirect get_status
        valid_transitions link subscribe ws_connect ws_send hash_password markup base64_decode
        sum url_encode url_decode to_uuid env first last sign_out sse_progress job_status forget""",
    2: """
        datetime date_parts stream_csv stream_jsonl
        is_type is_a pow min max idiv band bor bxor shl shr bit_test bit_set bit_clr bit_next
        gcd concat split contains starts_with ends_with index_of str_at str_eq nth range sort
        zip distinct top take drop bottom merge group_by sum_by avg_by min_by max_by pluck
        random write_file write_csv read_files par_read_files html render_each transition
        publish http_get http_post filter find any all count check_password sha256
        sha512 sha1 md5 base64_encode to_csv bytes read_file read_csv progress
        regex_test regex_find regex_find_all regex_split regex_count regex_match normalize""",
    3: """
        clamp pow_mod replace substring join count_by inner_join left_join reduce
        format_time parse_time http_request slice regex_replace format_number decimal
        date add_days add_months days_between from_csv sign_in issue_token""",
    4: "filter_by hmac",
}
_PAIRS = {
    "map": 0,
    "with": 1,
    "render": 1,
    "load_template": 1,
    "load": 1,
    "include": 1,
    "response": 2,
}

_MOST_OF = {name: most for most, names in _MOST.items() for name in names.split()}

# These cannot follow a pipe. In plain calls they take precedence over handlers.
AFTER_PIPE_EXCLUDED = frozenset({"link", "subscribe", "ws_send"})


def _rows(table: str) -> Iterable[tuple[str, int, str | None]]:
    for row in table.split(","):
        name, *rest = row.split()
        least = int(rest[0]) if rest else 0
        yield name, least, rest[1] if len(rest) > 1 else None


def _builtin(name: str, least: int, **more: Any) -> Builtin:
    return Builtin(
        name,
        least,
        max_args=_MOST_OF.get(name),
        pairs=_PAIRS.get(name),
        pipe=name not in AFTER_PIPE_EXCLUDED,
        late=name in _LATE_NAMES,
        **more,
    )


def _catalogue() -> Iterable[Builtin]:
    for family, table in _PURE.items():
        for name, least, result in _rows(table):
            yield _builtin(name, least, result=result, family=family)
    for family, convention, effects, table in _IMPURE:
        for name, least, result in _rows(table):
            yield _builtin(
                name, least, effects=effects, result=result, family=family, convention=convention
            )
    for name, least, result in _rows(_LAMBDA_ONLY):
        yield _builtin(name, least, result=result, family="higher order", lambda_only=True)
    for family, table in ((MODEL_CALLS, _MODEL), (LINEAR_ALGEBRA, _MATRICES)):
        for name, _, _ in _rows(table):
            yield Builtin(name, family=family, supported=False)


BUILTINS: dict[str, Builtin] = {b.name: b for b in _catalogue()}
"""The builtins of ordinary (not `[native]`) handlers, by name."""

ROUND_PLACES = Builtin("round", 2, family="numbers", max_args=2)
"""`round(x, places)`. Without an edition, `round` ignores its second argument."""

SETTING = Builtin("a setting", 2, Effect.ENVIRONMENT)  # no program can write this name
"""Reads a setting, given its name and its type. With a third argument, a test assigns it."""

NATIVE: dict[str, Builtin] = {
    name: Builtin(
        name, least, _NATIVE_EFFECTS.get(name, Effect.NONE), result, "native", native_only=True
    )
    for name, least, result in _rows(_NATIVE)
}
"""The builtins of `[native]` handlers. Other handlers have their own `regex_…` builtins."""

TEST_REQUEST = "test request"  # no program can write this name

IN_TESTS: dict[str, Builtin] = {
    name: Builtin(name, least, Effect.ENVIRONMENT, result, "tests", max_args=most)
    for name, least, most, result in (
        ("stub", 1, None, "Unit"),
        ("passthrough", 1, 1, "Unit"),
        ("calls", 1, 1, "List"),
        ("failure", 1, 1, None),
        ("as_user", 1, 3, "Unit"),
        ("send_request", 2, 3, None),
        ("advance_clock", 1, 1, "Unit"),
        (TEST_REQUEST, 0, 0, None),
    )
}
"""The builtins that exist only in `test` blocks. A handler of the same name takes precedence."""

_NATIVE_SHARED = """
    sqrt log exp pow abs min max random len nth range floor ceil round map filter reduce to_float
    to_int to_string band bor bxor bnot shl shr bit_test bit_set bit_clr bit_next bit_len gcd
    sqrt_int pow_mod str_len str_at str_eq read_file"""

NATIVE_SHARED: frozenset[str] = frozenset(_NATIVE_SHARED.split())
"""Ordinary builtins that `[native]` handlers may also call, with native semantics."""

HIGHER_ORDER: frozenset[str] = frozenset(
    {"map"} | {b.name for b in BUILTINS.values() if b.lambda_only}
)


def builtins_with(effects: Effect) -> frozenset[str]:
    """Return the names of the builtins that have any of `effects`, for unresolved code."""
    return frozenset(name for name, builtin in BUILTINS.items() if builtin.effects & effects)


PROGRESS = builtins_with(Effect.STREAM)


_SUGGESTIONS = """
    print len push map list filter sort_by filter_by to_string to_int to_float from_json to_json
    reverse range random abs round floor ceil min max clamp pow sqrt contains starts_with ends_with
    replace split trim join uppercase lowercase substring index_of concat type_of now now_ms
    http_get http_post html response redirect next_id transition get_status valid_transitions
    is_type top bottom agg group_by distinct describe flatten zip sum_by avg_by min_by max_by
    count_by escape_html find any all count sse link ws_connect ws_send subscribe keys values sort
    sleep nth read_file write_file read_csv"""

SUGGESTIONS: tuple[str, ...] = tuple(_SUGGESTIONS.split())
"""The candidates for "did you mean", in order of preference. Handler names precede them."""


def suggest(name: str, handlers: Iterable[str] = ()) -> str | None:
    """Return the closest candidate within 3 edits of `name`, else a prefix match, else None."""
    candidates = [*handlers, *SUGGESTIONS]
    distances = [(_distance(name.encode(), c.encode()), i) for i, c in enumerate(candidates)]
    near = min((d for d in distances if d[0] <= 3), default=None)
    if near is not None:
        return candidates[near[1]]
    return next((c for c in candidates if name.startswith(c) or c.startswith(name)), None)


def _distance(a: bytes, b: bytes) -> int:
    """Return the Levenshtein distance, or 4 if the lengths alone put it above 3."""
    if abs(len(a) - len(b)) > 3:
        return 4  # the exact distance is irrelevant
    previous = list(range(len(b) + 1))
    for i, x in enumerate(a, 1):
        current = [i]
        for j, y in enumerate(b, 1):
            change = previous[j - 1] + (x != y)
            current.append(min(previous[j] + 1, current[-1] + 1, change))
        previous = current
    return previous[-1]
