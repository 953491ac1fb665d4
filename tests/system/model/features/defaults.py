"""Constants of every type as the defaults of fields and parameters, in spellings of their own."""

from tests.system.model.features.base import Feature, operation

# A type, a constant, and the text of its stored form.
DEFAULTS = (
    ("Int", "idiv(max([45, 3]), 2) - 1min", "-59978"),
    ("Float", "1 + 2", "3.0"),
    ("Decimal", "decimal(19.90) * 2", "39.80"),
    ("Bool", 'len("ab") > 1 && !false', "true"),
    ("String", 'uppercase(pad_end("te", 3, "a")) + "/{1 + 1}"', "TEA/2"),
    ("UUID", '"0F8FAD5B-D9CB-469F-A165-70867728950E"', "0f8fad5b-d9cb-469f-a165-70867728950e"),
    ("Date", "date(2028, 2, 28) + 1d", "2028-02-29"),
    ("DateTime", '"2028-01-01T01:00:00+01:00"', "2028-01-01T00:00:00.000Z"),
    ("Bytes", 'bytes("6869", "hex")', '"aGk="'),
    ("List<Float>", "range(1, 3)", "[1.0, 2.0]"),
    ("Map<String, Int>", "{ ...{ a: 1 }, b: 2 * 2 }", '{"a": 1, "b": 4}'),
    ("Int?", "first([3, 4])", "3"),
    ("Fill", "Fill.Gray(1 + 1)", '{"Gray": 2}'),
    ("Corner", "{ x: 1 + 1 }", '{"x": 2, "day": "2028-01-01"}'),
)
SCALARS = ("Int", "Int?", "Float", "Decimal", "Bool", "String", "UUID", "Date", "DateTime")


class Defaults(Feature):
    """Rows that get a default from their slot, from a record literal or from a parameter."""

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.chosen = rng.sample(DEFAULTS, 5)
        self.rows = {}

    def declarations(self, event):
        params = ", ".join(
            f"f{at}: {kind} = DEFAULT{at}" for at, (kind, _, _) in enumerate(self.chosen)
        )
        fields = ", ".join(f"f{at}" for at in range(len(self.chosen)))
        texts = ", ".join(
            f"{'to_string' if kind in SCALARS else 'to_json'}(row.f{at})"
            for at, (kind, _, _) in enumerate(self.chosen)
        )
        return f"""memory {{ $: Map<String, Defaulted> [persistent] }}
            on _$_row(number: Int, {params}) -> Defaulted {{ {{ number, {fields} }} }}
            on _$_texts(row: Defaulted) {{ [row.number, [{texts}]] }}"""

    def other_cells(self):
        numbered = list(enumerate(self.chosen))
        constants = "\n".join(f"const DEFAULT{at} = {value}" for at, (_, value, _) in numbered)
        fields = ", ".join(f"f{at}: {kind} = DEFAULT{at}" for at, (kind, _, _) in numbered)
        return f"""{constants}
            cell type Fill {{ variants {{ Clear, Gray(Int) }} }}
            cell type Corner {{ x: Int, day: Date = "2028-01-01" }}
            cell type Defaulted {{ number: Int, {fields} }}"""

    @operation("$.set(k, { number: n })", writes=True)
    def complete(self, call):
        self.rows[call.k] = call.n

    @operation("$.set(k, Defaulted { number: n })", writes=True)
    def construct(self, call):
        self.rows[call.k] = call.n

    @operation("$.set(k, _$_row(n))", writes=True)
    def omit(self, call):
        self.rows[call.k] = call.n

    @operation("$.values |> map(row => _$_texts(row))")
    def contents(self, call):
        texts = [text for _, _, text in self.chosen]
        return [[number, texts] for _, number in sorted(self.rows.items())]
