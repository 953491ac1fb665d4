"""The rules, invariants and foreign keys of a cell, as generated code declares them."""

from typing import NamedTuple

RULE, INVARIANT, FOREIGN_KEY = "rule", "invariant", "foreign key"
FIXED_TENANT, TENANT_REFERENCE = "fixed tenant", "reference"
"""The kinds of the rules that a row keeps its tenant, and that a foreign key stays in it."""
BY_KEY, BY_FIELD, ANYWHERE = "key", "field", "any"
CHANGES = "changes"
TOGETHER, AT_MOST_ONE, ONCE = "together", "at_most_one", "once"


class RuleRead(NamedTuple):
    """A read of the `rows` of a table whose key or `field` is the id, or of any of its rows.

    With a `parent`, the value comes from a row of the read at that position: the first columns of
    `via`, an index, give the value or the `components` of a tuple key. Any id may read the keys in
    `defaults`. Only the fields in `uses` matter, or only deletions if it `needs_row`.
    If it `skips_null`, no row whose `field` is `()` matters. With `further_fields`, the
    `components` are those of the tuple of `field` and these fields. With a `key_part`, that
    component of a row's key takes the place of the field. A part's method `change` adds up the
    `summed` items of the read: its "values", its "keys", or its "len". The `guards` among `uses`
    only decide whether the rule applies to a row.

    The second range of a rule has a `pair_method`. That is the method of its part with one more
    parameter, a List of `items` ("values" or "keys") that replaces the result of this read. Its
    `pair_measure` is the part's `measure` with the same parameter.
    """

    table: str
    rows: str = BY_KEY
    field: str = ""
    parent: int | None = None
    via: str = ""
    components: tuple[int, ...] = ()
    defaults: tuple[str, ...] = ()
    uses: tuple[str, ...] | None = None
    needs_row: bool = False
    skips_null: bool = False
    pair_method: str = ""
    pair_measure: str = ""
    items: str = ""
    further_fields: tuple[str, ...] = ()
    key_part: int | None = None
    summed: str = ""
    guards: tuple[str, ...] = ()


class PeriodSpec(NamedTuple):
    """A part that only forbids two rows of a group to overlap.

    The index `by_start` begins with the `grouped` columns of the group, and then has the start.
    Rows may overlap if they agree in the column after the group in `by_identity`, if it has that.
    An `end` of `()` is infinite if it `is_open_ended`. The method `exempts` takes two Lists with
    one row, like a `pair_method`, and returns true if the rule does not apply to the row.
    """

    by_start: str
    grouped: int
    end: str
    includes_end: bool = False
    is_open_ended: bool = False
    by_identity: str = ""
    exempts: str = ""


class RulePart(NamedTuple):
    """A condition that must hold for each id. `method` takes the parameters of its rule.

    If it is `over` the "values", "keys" or "list" of its first read, it takes a List of those.
    Over its `CHANGES`, it takes a List with the key of a changed row, and the old row.
    An invariant applies to the table `slot`, and is `sized` if it uses `_slot_len`.

    Two more methods take a `Probe` after those parameters: `measure` reports its comparisons, and
    `change` reports its equalities, with only the written rows in their sums. A part
    `shares_aggregates` if different ids may need the same one.
    """

    method: str
    reads: tuple[RuleRead, ...] = ()
    over: str = ""
    slot: str = ""
    sized: bool = False
    measure: str = ""
    change: str = ""
    shares_aggregates: bool = False
    periods: PeriodSpec | None = None

    @property
    def methods(self) -> list[str]:
        """All the methods that a check may call."""
        pairs = (method for x in self.reads for method in (x.pair_method, x.pair_measure))
        exempts = self.periods.exempts if self.periods else ""
        return list(filter(None, (self.method, self.measure, self.change, exempts, *pairs)))


class RuleSpec(NamedTuple):
    """The conjunction of `parts`. An error violates it.

    Each commit tests a `checked` rule. If it is `enforced`, requests may rely on the rejection, and
    otherwise a violation is a bug.

    An invariant has the tables of its memory block as `slots`. A rule with a `shard_field` says
    that this field equals the first component of the key, in each row of its sharded slot.
    """

    kind: str
    name: str
    digest: str
    parts: tuple[RulePart, ...]
    enforced: bool = True
    cascades: bool = False
    slots: tuple[str, ...] = ()
    sets_null: bool = False
    shard_field: str = ""
    checked: bool = True

    @property
    def referring_path(self) -> list[str]:
        """The fields of a foreign key's reference, or its `_value`, `_key` or `_key[N]`."""
        return self.name.partition(" ")[0].split(".")[1:]

    @property
    def target_field(self) -> str:
        """The unique field to which a foreign key refers, or "" if it refers to keys."""
        return self.name.rpartition(" ")[2].partition(".")[2] if self.kind == FOREIGN_KEY else ""

    @property
    def title(self) -> str:
        quote = {RULE: '"', INVARIANT: "`"}.get(self.kind, "")
        return f"{self.kind} {quote}{self.name}{quote}"


class ProvedRule(NamedTuple):
    """A rule whose check a proof replaces. With an `obstacle`, no commit can check it instead."""

    cell: str
    name: str
    obstacle: str


def qualified_title(cell: str, title: str) -> str:
    """Return the name that a rule has in a certificate if another cell uses the same title."""
    return f"{cell}: {title}"


class StateRule(NamedTuple):
    """A property of soma.toml. `others` go `together` with `state`, or lead to it only `once`."""

    kind: str
    state: str
    others: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        others = " or ".join(self.others)
        return {
            TOGETHER: f"{self.state} together with {others}",
            AT_MOST_ONE: f"at most one {self.state}",
            ONCE: f"{others} -> {self.state} once",
        }[self.kind]
