"""The editions of the language, and the table of what each one changes.

Code tests a behaviour, as in `program.has.typed_keys`, and never compares editions. Every behaviour
holds in the latest edition. docs/reference/editions.md says what older programs get instead.
"""

from __future__ import annotations

from functools import cache

EDITIONS = ("2027", "2028")
LATEST = EDITIONS[-1]


class Behaviours:
    """What holds for the programs of one edition, or for those without an edition."""

    def __init__(self, edition: str | None) -> None:
        since_2027, since_2028 = ((edition or "") >= first for first in EDITIONS)

        self.exact_division = since_2027
        """`x /= 2` and `x = x / 2` do not truncate."""
        self.tight_negation = since_2027
        """The `!` of `require !a && b` applies to `a`."""
        self.resolved_names = since_2027
        """Unknown names in strings, and ambiguous names, are errors."""
        self.scoped_variants = since_2027
        """Sum types can share the name of a variant."""
        self.checked_sums = since_2027
        """Every sum type is validated."""
        self.handler_values = since_2027
        """A handler can be a value in a `let` or an argument."""
        self.decimals = since_2027
        """`Decimal` is always the exact type, and `round` takes places."""
        self.list_values = since_2027
        """`values` of a List slot gives its items."""
        self.typed_sort = since_2027
        """`sort` orders variants and tuples."""
        self.type_errors = since_2027
        """Type mismatches, and slot properties without effect, are errors."""
        self.checked_writes = since_2027
        """A slot stores only values of its type."""
        self.failing_invariants = since_2027
        """An invariant that raises an error rejects the write."""
        self.lazy_queries = since_2027
        """A query may skip the lambdas of rows that it does not need."""
        self.visible_keys = since_2027
        """A key that begins with `__` is listed, unless the program names such a key."""
        self.guard_annotations = since_2027
        """An unknown annotation that resembles an access rule closes its handler."""
        self.full_reports = since_2027
        """Reports include scans, all advice and the actual leader of timers."""
        self.migrations = since_2027
        """`migrate` is available, and outdated nodes are fenced."""
        self.enforced_schema = since_2027
        """A program that does not fit its stored data does not start."""

        self.checked_before_run = since_2028
        """Every error of `soma check` stops `run`, `serve` and `test`."""
        self.trap_errors = since_2028
        """Code that does something other than it appears to is an error."""
        self.deprecations = since_2028
        """Deprecated spellings get a warning."""
        self.modern_syntax = since_2028
        """Strings have all escapes and `{{`, and `return` always returns."""
        self.optional_chaining = since_2028
        """`x?.name` skips `()`."""
        self.passed_failures = since_2028
        """A caught failure that `?` passes out of a call fails that call."""
        self.bool_conditions = since_2028
        """A condition must be a Bool."""
        self.total_matches = since_2028
        """A `match` whose value is used must find an arm."""
        self.sound_inference = since_2028
        """The checker rejects what it cannot show to be well typed."""
        self.enforced_types = since_2028
        """Values are converted to their declared types, or rejected, at run time."""
        self.typed_order = since_2028
        """`<` and sort keys follow the declared type, including variants and Lists."""
        self.plain_records = since_2028
        """Records have no `_type`."""
        self.own_fields = since_2028
        """A field named `size`, `len` or `keys` is read like any other."""
        self.typed_keys = since_2028
        """The keys of a Map have their declared type."""
        self.ordinary_keys = since_2028
        """No key or entity id is reserved."""
        self.formatted_types = since_2028
        """`UUID`, `Date` and `DateTime` are built in."""
        self.exact_strings = since_2028
        """An untyped slot returns a String unchanged, even if it is JSON."""
        self.json_errors = since_2028
        """`from_json` fails on invalid text."""
        self.exact_formats = since_2028
        """JSON, CSV and the Python client follow the declared types."""
        self.patch_routes = since_2028
        """The record parameter of a PATCH route is a `Patch`."""
        self.typed_claims = since_2028
        """A declared `Claims` record is validated even if no handler reads it."""
        self.published_comments = since_2028
        """OpenAPI publishes `//` comments."""
        self.closed_by_default = since_2028
        """Imported handlers, events, the dashboard and anonymous access are opt-in."""
        self.unique_per_handler = since_2028
        """Each handler has its own `unique` job keys."""
        self.job_statuses = since_2028
        """A returned status of 400 or above fails a job."""
        self.isolated_tests = since_2028
        """An external call without a stub fails a test."""
        self.required_init = since_2028
        """Nothing is served or tested until `init` has succeeded."""
        self.shared_cells = since_2028
        """Cells are shared on PostgreSQL without `scale`."""
        self.required_proofs = since_2028
        """A malformed property, or a missing required proof, is an error."""
        self.verify_summary = since_2028
        """`soma verify` explores and prints its summary in a pipe too."""

    @property
    def is_legacy(self) -> bool:
        """Whether any behaviour of the latest edition is missing."""
        return not all(vars(self).values())


@cache
def behaviours_of(edition: str | None) -> Behaviours:
    """Return the behaviours of an edition."""
    return Behaviours(edition)
