"""The editions of the language, and the table of what each one changes.

Code tests a behaviour, as in `program.has.typed_keys`, and never compares editions. Every behaviour
holds in the latest edition. docs/reference/editions.md says what older programs get instead.
"""

from functools import cache
from typing import Annotated

EDITIONS = ("2027", "2028")
LATEST = EDITIONS[-1]

Since2027 = Annotated[bool, "2027"]
Since2028 = Annotated[bool, "2028"]


class Behaviours:
    """What holds for the programs of one edition, or for those without an edition."""

    exact_division: Since2027
    """`x /= 2` and `x = x / 2` do not truncate."""
    tight_negation: Since2027
    """The `!` of `require !a && b` applies to `a`."""
    resolved_names: Since2027
    """Unknown names in strings, and ambiguous names, are errors."""
    scoped_variants: Since2027
    """Sum types can share the name of a variant."""
    checked_sums: Since2027
    """Every sum type is validated."""
    handler_values: Since2027
    """A handler can be a value in a `let` or an argument."""
    decimals: Since2027
    """`Decimal` is always the exact type, and `round` takes places."""
    list_values: Since2027
    """`values` of a List slot gives its items."""
    typed_sort: Since2027
    """`sort` orders variants and tuples."""
    type_errors: Since2027
    """Type mismatches, and slot properties without effect, are errors."""
    checked_writes: Since2027
    """A slot stores only values of its type."""
    failing_invariants: Since2027
    """An invariant that raises an error rejects the write."""
    lazy_queries: Since2027
    """A query may skip the lambdas of rows that it does not need."""
    visible_keys: Since2027
    """A key that begins with `__` is listed, unless the program names such a key."""
    guard_annotations: Since2027
    """An unknown annotation that resembles an access rule closes its handler."""
    full_reports: Since2027
    """Reports include scans, all advice and the actual leader of timers."""
    migrations: Since2027
    """`migrate` is available, and outdated nodes are fenced."""
    enforced_schema: Since2027
    """A program that does not fit its stored data does not start."""

    checked_before_run: Since2028
    """Every error of `soma check` stops `run`, `serve` and `test`."""
    trap_errors: Since2028
    """Code that does something other than it appears to is an error."""
    deprecations: Since2028
    """Deprecated spellings get a warning."""
    modern_syntax: Since2028
    """Strings have all escapes and `{{`, and `return` always returns."""
    file_scopes: Since2028
    """Names come from a file and its imports, and a slot can be `private`."""
    optional_chaining: Since2028
    """`x?.name` skips `()`."""
    passed_failures: Since2028
    """A caught failure that `?` passes out of a call fails that call."""
    rare_builtin_names: Since2028
    """A handler may have the name of a rarely used builtin, such as `load`."""
    further_arguments: Since2028
    """`min` and `max` take a List, `split` a limit, `to_int` a base, and a time format no zone."""
    bool_conditions: Since2028
    """A condition must be a Bool."""
    total_matches: Since2028
    """A `match` whose value is used must find an arm."""
    sound_inference: Since2028
    """The checker rejects what it cannot show to be well typed."""
    enforced_types: Since2028
    """Values are converted to their declared types, or rejected, at run time."""
    typed_order: Since2028
    """`<` and sort keys follow the declared type, including variants and Lists."""
    plain_records: Since2028
    """Records have no `_type`."""
    own_fields: Since2028
    """A field named `size`, `len` or `keys` is read like any other."""
    typed_keys: Since2028
    """The keys of a Map have their declared type."""
    ordinary_keys: Since2028
    """No key or entity id is reserved."""
    formatted_types: Since2028
    """`UUID`, `Date` and `DateTime` are built in."""
    exact_strings: Since2028
    """An untyped slot returns a String unchanged, even if it is JSON."""
    json_errors: Since2028
    """`from_json` fails on invalid text."""
    exact_formats: Since2028
    """JSON, CSV and the Python client follow the declared types."""
    patch_routes: Since2028
    """The record parameter of a PATCH route is a `Patch`."""
    typed_claims: Since2028
    """A declared `Claims` record is validated even if no handler reads it."""
    published_comments: Since2028
    """OpenAPI publishes `//` comments."""
    closed_by_default: Since2028
    """Imported handlers, events, the dashboard and anonymous access are opt-in."""
    client_responses: Since2028
    """Rejections are worded for clients, and a redirect has an encoded address and no body."""
    unique_per_handler: Since2028
    """Each handler has its own `unique` job keys."""
    job_statuses: Since2028
    """A returned status of 400 or above fails a job."""
    isolated_tests: Since2028
    """An external call without a stub fails a test."""
    required_init: Since2028
    """Nothing is served or tested until `init` has succeeded."""
    shared_cells: Since2028
    """Cells are shared on PostgreSQL without `scale`."""
    required_proofs: Since2028
    """A malformed property, or a missing required proof, is an error."""
    verify_summary: Since2028
    """`soma verify` explores and prints its summary in a pipe too."""

    def __init__(self, edition: str | None) -> None:
        for name, since in Behaviours.__annotations__.items():
            setattr(self, name, edition is not None and edition >= since.__metadata__[0])

    @property
    def is_legacy(self) -> bool:
        """Whether any behaviour of the latest edition is missing."""
        return not all(vars(self).values())


@cache
def behaviours_of(edition: str | None) -> Behaviours:
    """Return the behaviours of an edition."""
    return Behaviours(edition)
