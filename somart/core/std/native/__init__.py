"""The builtins of `[native]` handlers: their own, and native variants of the ordinary ones.

In the native variants, bit functions take integers of any size, division truncates, lengths count
bytes, Floats print without `.0`, and an unreadable file gives an empty string. `as_int`, `as_float`
and `as_bool` convert a value to the type of a variable or result.

Read `arguments` first, then `numeric` and `collections`.
"""

from __future__ import annotations

from ..containers.higher_order import filter_ as filter
from ..containers.higher_order import map_ as map
from ..part_builtins import regex_count, regex_match, regex_replace
from .arguments import as_floats, as_ints, as_list, as_text
from .bits import (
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
from .collections import (
    buf_get,
    buf_get_f,
    buf_set,
    buf_set_f,
    buffer,
    buffer_f,
    hashmap,
    hm_get,
    hm_has,
    hm_inc,
    hm_len,
    hm_set,
    sb_finish,
    sb_len,
    sb_push,
    sb_push_char,
    sb_push_int,
    strbuf,
)
from .memoization import forget_half, no_results
from .numeric import abs_ as abs
from .numeric import (
    as_bool,
    as_float,
    as_int,
    ceil,
    clamp,
    cos,
    div,
    exp,
    float_div,
    float_mod,
    floor,
    int_div,
    int_mod,
    log,
    log10,
    mod,
    nth,
    random,
    sin,
    sqrt,
)
from .numeric import max_ as max
from .numeric import min_ as min
from .numeric import pow_ as pow
from .numeric import range_ as range
from .numeric import round_ as round
from .reduce import reduce
from .reduce import reduce as fold
from .strings import len_ as len
from .strings import (
    read_file,
    read_stdin,
    str_at,
    str_eq,
    str_len,
    to_float,
    to_int,
    to_string,
    write_str,
)

__all__ = [
    "abs",
    "as_bool",
    "as_float",
    "as_floats",
    "as_int",
    "as_ints",
    "as_list",
    "as_text",
    "band",
    "bit_clr",
    "bit_len",
    "bit_next",
    "bit_set",
    "bit_test",
    "bnot",
    "bor",
    "buf_get",
    "buf_get_f",
    "buf_set",
    "buf_set_f",
    "buffer",
    "buffer_f",
    "bxor",
    "ceil",
    "clamp",
    "cos",
    "div",
    "exp",
    "filter",
    "float_div",
    "float_mod",
    "floor",
    "fold",
    "forget_half",
    "gcd",
    "hashmap",
    "hm_get",
    "hm_has",
    "hm_inc",
    "hm_len",
    "hm_set",
    "int_div",
    "int_mod",
    "len",
    "log",
    "log10",
    "map",
    "max",
    "min",
    "mod",
    "no_results",
    "nth",
    "pow",
    "pow_mod",
    "random",
    "range",
    "read_file",
    "read_stdin",
    "reduce",
    "regex_count",
    "regex_match",
    "regex_replace",
    "round",
    "sb_finish",
    "sb_len",
    "sb_push",
    "sb_push_char",
    "sb_push_int",
    "shl",
    "shr",
    "sin",
    "sqrt",
    "sqrt_int",
    "str_at",
    "str_eq",
    "str_len",
    "strbuf",
    "to_float",
    "to_int",
    "to_string",
    "write_str",
]
