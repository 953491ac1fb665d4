"""The standard library under its Soma names, such as `std.push(xs, a)`; only `with_` differs.

Arguments are positional, and extra ones are ignored. See docs/reference/builtins.md.

Reading order, from the lowest layer up:

1. `numbers/`: numbers, bits and randomness.
2. `texts/`: strings, markup, regular expressions and digests.
3. `times/`: the clock, dates, and their formats.
4. `containers/`: Lists and Maps, and the builtins that take a lambda.
5. `csv/`: reads and writes CSV.
6. `web/`: responses, forms, sessions and outgoing connections.
7. `conversions`, `files` and `queries`: conversions, files, and pipelines over slots.
"""

# Every imported name is offered.
# mypy: implicit-reexport=True
# ruff: noqa: F401

from ..context.access_checks import end_access_check
from ..model.plan_file import PlanFile
from ..model.query import SEARCH_WORDS, Alternatives
from ..policies.tenant_scopes import within_tenant
from ..queries.aggregates import aggregated, aggregated_async
from ..queries.conditions import unrecorded
from ..queries.joins import Join
from ..queries.planned_reads import DirectQuery
from ..queries.policies import (
    Exact,
    ParentTenant,
    PolicyFilter,
    Reading,
    current_snapshot,
    with_indexed_alternatives,
)
from ..queries.sorting import Order, extreme_by, extreme_by_async, sort_by_keys, sort_by_keys_async
from ..queries.stored_folds import StoredFold
from ..queries.text_search import search_operand
from ..storage import index_expressions
from ..txn import preempt
from ..txn.slots.snapshots import Snapshot
from .containers.computed_fields import field_name, measure_name
from .containers.copy_on_write import CopyOnWrite, RehearsalWriter
from .containers.higher_order import all_ as all
from .containers.higher_order import (
    all_async,
    any_async,
    count,
    count_async,
    filter_async,
    find,
    find_async,
    items,
    map_async,
    reduce,
    reduce_async,
)
from .containers.higher_order import any_ as any
from .containers.higher_order import filter_ as filter
from .containers.higher_order import map_ as map
from .containers.lists import (
    append,
    distinct,
    drop,
    first,
    flatten,
    last,
    push,
    reverse,
    sort,
    take,
)
from .containers.lists import enumerate_ as enumerate
from .containers.lists import range_ as range
from .containers.lists import slice_ as slice
from .containers.lists import zip_ as zip
from .containers.maps import make_map, merge, with_entries, without
from .containers.row_queries import (
    agg,
    avg_by,
    group_by,
    inner_join,
    join,
    left_join,
    max_by,
    min_by,
    select,
    sort_by,
    sum_by,
)
from .conversions import (
    decimal,
    from_json,
    to_float,
    to_int,
    to_int_in_base,
    to_json,
    to_string,
    type_of,
)
from .conversions import print_ as print
from .csv.csv_format import csv_report, from_csv, to_csv, typed_csv_report, typed_from_csv
from .environment import env
from .files import (
    literal_path,
    read_csv,
    read_file,
    read_files,
    typed_read_csv,
    write_csv,
    write_file,
)
from .job_key import call_key
from .numbers.bits import (
    band,
    bit_clr,
    bit_len,
    bit_next,
    bit_set,
    bit_test,
    bnot,
    bor,
    bxor,
    gcd,
    pow_mod,
    shl,
    shr,
    sqrt_int,
)
from .numbers.numeric import abs_ as abs
from .numbers.numeric import (
    ceil,
    clamp,
    exp,
    floor,
    idiv,
    log,
    log10,
    max_item,
    min_item,
    round_places,
    sqrt,
)
from .numbers.numeric import max_ as max
from .numbers.numeric import min_ as min
from .numbers.numeric import pow_ as pow
from .numbers.numeric import round_ as round
from .numbers.numeric import sum_ as sum
from .numbers.randomness import random, shuffle, uuid
from .old_data import OLD_INDEX_FUNCTIONS
from .part_builtins import http_request
from .program_faults import miscalled, with_invalid, with_setting
from .queries import (
    Comparison,
    Junction,
    SortBy,
    Split,
    as_query,
    slot_query,
    text_search,
    text_search_async,
)
from .row_streams import stream_csv, stream_jsonl, stream_xlsx
from .streamed_files import (
    file_content,
    file_content_async,
    file_info,
    file_sha256,
    file_size,
    file_slice,
    file_slice_async,
    join_files,
    media_type,
    send_file,
)
from .templates import load_template, render, render_each
from .texts.digests import base64_decode, base64_encode, hmac, md5, sha1, sha256, sha512
from .texts.digests import bytes_ as bytes
from .texts.markup import (
    after_base,
    boolean_attribute,
    encoded_parameters,
    encoded_path,
    encoded_value,
    in_address,
    in_attribute,
    in_parameters,
    in_path,
    in_query,
    in_style,
    in_text,
    joined_url,
    markup,
    optional_attribute,
    trusted_html,
)
from .texts.regular_expressions import (
    regex_count,
    regex_find,
    regex_find_all,
    regex_match,
    regex_replace,
    regex_split,
    regex_test,
)
from .texts.strings import (
    concat,
    contains,
    ends_with,
    escape_html,
    index_of,
    lowercase,
    pad_end,
    pad_start,
    replace,
    split,
    split_limited,
    starts_with,
    str_at,
    str_eq,
    str_len,
    trim,
    uppercase,
)
from .texts.strings import len_ as len
from .texts.text_format import collation_key, format_number, normalize
from .texts.url_encoding import external_url, url_decode, url_encode
from .times.clock import now_ms, sleep, today
from .times.dates import (
    add_days,
    add_months,
    add_time,
    date_parts,
    days_between,
    time_between,
    to_uuid,
    utc_now,
)
from .times.dates import date_ as date
from .times.dates import datetime_ as datetime
from .times.time_format import format_time, parse_time
from .typed_json import typed_from_json
from .web.authentication import check_password, hash_password, sign_in, sign_out
from .web.cell_markup import display_cell, typed_display_cell
from .web.charts import draw_chart
from .web.connections import link, subscribe, ws_connect, ws_send
from .web.display import (
    currency_in,
    display,
    localize_field,
    typed_display,
)
from .web.export_cells import export_cell, typed_export_cell
from .web.forms import (
    bind_form,
    error_code,
    hidden_fields,
    new_form,
    typed_bind_form,
    typed_new_form,
    with_error,
)
from .web.notices import notices_in, with_notice, without_notice
from .web.pagination import drop_by_position, row_position
from .web.rate_limits import reset_rate_limit
from .web.responses import html, redirect, redirect_after, response, sse
from .web.tokens import issue_token
from .web.translation import preferred_language, translate, typed_translate
from .workflow_runs import hand_over

# Aliases.

# Index expressions are stored text, so they can reach only these pure functions.
_IN_INDEXES = """
    to_string to_int to_float decimal abs round round_places floor ceil sqrt min max clamp idiv
    sum pow log log10 exp band bor bxor bnot shl shr bit_test bit_set bit_clr bit_len gcd
    sqrt_int len concat split replace contains starts_with ends_with lowercase uppercase trim
    index_of join regex_test regex_find regex_find_all regex_split regex_replace regex_count
    regex_match format_number normalize push reverse sort flatten distinct take drop slice first
    last format_time date datetime date_parts add_days add_months days_between add_time
    time_between sha256 sha512 sha1 md5 base64_encode url_encode url_decode collation_key
    pad_start pad_end"""
index_expressions.FUNCTIONS.update(
    (name, preempt.uninterrupted(globals()[name])) for name in _IN_INDEXES.split()
)
for _name in ("==", "!=", SEARCH_WORDS):  # they too may pause within a long value
    index_expressions.FUNCTIONS[_name] = preempt.uninterrupted(index_expressions.FUNCTIONS[_name])
index_expressions.FUNCTIONS.update(OLD_INDEX_FUNCTIONS)
