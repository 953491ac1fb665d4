"""A foreign key with `cascade`, whose children are many enough to be deleted by range."""

from tests.system.model.features.base import Feature, operation

BATCH = 8


class Cascades(Feature):
    """Notes on cards on boards. One index of the cards begins with the board, and one does not.

    A pin outlives its card.
    """

    strong = True
    limits = frozendict(POSTGRES_KEY_LOCKS=2)

    def __init__(self, name, rng, backend):
        super().__init__(name, rng, backend)
        self.boards, self.cards, self.notes, self.pins = set(), {}, {}, {}

    def declarations(self, event):
        return """memory {
            $_boards: Map<String, Int>
            $: Map<Int, Card> [references(board -> $_boards, cascade)]
            $_notes: Map<Int, Note> [references(card -> $, cascade)]
            $_pins: Map<Int, Pin> [references(card -> $, set_null)]
        }"""

    def other_cells(self):
        return """cell type Card { id: Int, board: String, rank: Int }
            cell type Note { card: Int }
            cell type Pin { card: Int? }"""

    @operation(
        f"""$_boards.set(k, v)
        for id in range(v * {BATCH}, (v + 1) * {BATCH}) {{
            $.set(id, {{ id, board: k, rank: id % 3 }})
            if id % 2 == 0 {{ $_notes.set(id, {{ card: id }}) }}
        }}""",
        writes=True,
    )
    def deal(self, call):
        self.boards.add(call.k)
        for key in range(call.v * BATCH, (call.v + 1) * BATCH):
            self.cards[key] = call.k, key % 3
            if key % 2 == 0:
                self.notes[key] = key

    @operation(
        f"""if $.has(v * {BATCH}) {{
            $_notes.set(n % 40, {{ card: v * {BATCH} }})
            $_pins.set(n % 5, {{ card: v * {BATCH} }})
        }}""",
        writes=True,
    )
    def annotate(self, call):
        if call.v * BATCH in self.cards:
            self.notes[call.n % 40] = self.pins[call.n % 5] = call.v * BATCH

    @operation(
        f"if $_boards.has(k) {{ $.set(v * {BATCH}, {{ id: v * {BATCH}, board: k, rank: v }}) }}",
        writes=True,
    )
    def move(self, call):
        if call.k in self.boards:
            self.cards[call.v * BATCH] = call.k, call.v

    @operation("$_boards.delete(k)", writes=True)
    def close(self, call):
        existed = call.k in self.boards
        self.boards.discard(call.k)
        self.cards = {key: card for key, card in self.cards.items() if card[0] != call.k}
        self.notes = {key: card for key, card in self.notes.items() if card in self.cards}
        self.pins = {key: card if card in self.cards else None for key, card in self.pins.items()}
        return existed

    @operation(f"[$.has(v * {BATCH}), $.len, $.values |> count(c => c.rank == 1)]")
    def count(self, call):
        ranks = [rank for _, rank in self.cards.values()]
        return [call.v * BATCH in self.cards, len(ranks), ranks.count(1)]

    @operation(
        '$.values |> filter(c => c.board == k) |> sort_by("rank") |> take(3) |> map(row => row.id)'
    )
    def top(self, call):
        ranked = [(rank, key) for key, (board, rank) in self.cards.items() if board == call.k]
        return [key for _, key in sorted(ranked)[:3]]

    @operation(
        """let cards = $.values |> map(c => [c.id, c.board, c.rank])
        return [$_boards.keys, cards, $_notes.keys, $_pins.values |> map(p => p.card)]"""
    )
    def contents(self, call):
        cards = [[key, *card] for key, card in sorted(self.cards.items())]
        pins = [card for _, card in sorted(self.pins.items())]
        return [sorted(self.boards), cards, sorted(self.notes), pins]
