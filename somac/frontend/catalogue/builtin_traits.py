"""The words with which a row of `builtin_table.py` describes its builtin to the analyses."""

from typing import Literal

Trait = Literal[
    # The laws, which a row gives as the letters T, N and K.
    "total",
    "normalizes",
    "keeps",
    # A builtin must have each of these that applies, or an analysis misses what it does.
    "copies-fields",  # the result has the fields of the arguments, but may not have their type
    "localizes",  # its last argument may be a locale, for which a package needs the library
    "orders",  # it may tell ids apart by their order or their characters
    "polls",  # it lets other requests run while it loops over a long input
    "polls-on-items",  # the same, but only over the Lists and Maps in its arguments
    "prints",  # it needs a value as text, and so the content of any file in it
    "rearranges",  # the result has whole items of the first argument, beyond what `items` says
    "sends",  # the arguments leave the program, with the wire names of their types
    "serializes",  # it encodes the files in its arguments
    # These allow faster code or more proofs, and must hold for every call.
    "borrows",  # it creates no alias of its first argument
    "fresh",  # the result is a new List or Map, which has no alias
    "natural",  # the result is an Int of at least 0; stored digests of `each` depend on this
    "one-way",  # the result does not reveal the arguments
    "passes-files",  # it never needs the content of a file in its arguments
    "splits",  # the result is a List of Strings
    # These only guide warnings, completion and the choice of inputs to explore.
    "affix",  # it tests whether a String has another at its start, at its end or anywhere
    "escapes",  # the result is harmless in HTML
    "joins",  # it puts several Strings together
    "leads",  # the result may begin like the first argument, which `keeps` implies
    "milliseconds",  # the first argument may be a time in milliseconds
    "pathless",  # its first argument cannot spell a path in the result
    "picks",  # the result shows only a part of the arguments, which a type or an argument selects
    "searches",  # it looks into a String, and so depends on its wording
    "sorts",  # it compares items by their order
    "superseded",  # new programs rarely need it
    "unique",  # each call has a new result
    "updates",  # it returns a changed copy, where other languages mutate the first argument
    "validates",  # it is pure, but worth calling only to see whether it fails
]
