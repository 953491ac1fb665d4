"""The initial rows and the transaction mix, written from the public TPC-C specification."""

import random

MIX = {"new_order": 45, "payment": 43, "order_status": 4, "delivery": 4, "stock_level": 4}
SYLLABLES = ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"]
COLUMNS = {
    "items": "item image name price data",
    "warehouses": "w name address tax ytd",
    "districts": "w d name address tax ytd next_o",
    "stock": "w item quantity infos ytd order_count remote_count data",
    "customers": (
        "w d c first middle last address phone since credit credit_limit discount balance ytd"
        " payments deliveries data"
    ),
    "history": "w d c_w c_d c paid amount data",
    "orders": "w d o c entered carrier line_count all_local",
    "new_orders": "w d o",
    "order_lines": "w d o n item supplier delivered quantity amount info",
}
LOADED_AT = 1_700_000_000_000


def nurand(rng, a, low, high, constant):
    """Return a non-uniform random number, as the specification's NURand does."""
    return ((rng.randint(0, a) | rng.randint(low, high)) + constant) % (high - low + 1) + low


def scaled_a(a, full, size):
    """Return NURand's A for a scaled-down table: 2^n - 1, in the same proportion to its size."""
    return a if size >= full else max(1, 2 ** round((a * size // full + 1).bit_length() - 0.6) - 1)


def last_name(number):
    return SYLLABLES[number // 100] + SYLLABLES[number // 10 % 10] + SYLLABLES[number % 10]


class Population:
    """The initial rows of each table. They are the same for all targets."""

    def __init__(self, options):
        self.options, self.rng = options, random.Random(1)
        self.letters = "".join(self.rng.choices("abcdefghijklmnopqrstuvwxyz0123456789", k=1 << 20))
        self.rows = {table: [] for table in COLUMNS}
        for item in range(1, options.items + 1):
            image, name = self.rng.randint(1, 10000), self.text(14, 24)
            self.add("items", item, image, name, self.rng.randint(100, 10000), self.branded())
        for w in range(1, options.warehouses + 1):
            self.add_warehouse(w)

    def add(self, table, *row):
        self.rows[table].append(row)

    def text(self, shortest, longest):
        start = self.rng.randrange(len(self.letters) - longest)
        return self.letters[start : start + self.rng.randint(shortest, longest)]

    def branded(self):
        data = self.text(26, 50)
        at = self.rng.randrange(len(data) - 8)
        return data[:at] + "ORIGINAL" + data[at + 8 :] if self.rng.random() < 0.1 else data

    def address(self):
        parts = [self.text(10, 20), self.text(10, 20), self.text(10, 20), self.text(2, 2)]
        return f"{' '.join(parts)} {self.rng.randrange(10000):04}11111"

    def site(self):
        """Return the name, address and tax rate of a warehouse or a district."""
        return self.text(6, 10), self.address(), self.rng.randint(0, 2000)

    def add_warehouse(self, w):
        people = self.options.customers
        self.add("warehouses", w, *self.site(), 10 * people * 1000)
        for item in range(1, self.options.items + 1):
            quantity, infos = self.rng.randint(10, 100), [self.text(24, 24) for _ in range(10)]
            self.add("stock", w, item, quantity, infos, 0, 0, 0, self.branded())
        for d in range(1, 11):
            self.add("districts", w, d, *self.site(), people * 1000, people + 1)
            for c in range(1, people + 1):
                self.add_customer(w, d, c)
            for o, c in enumerate(self.rng.sample(range(1, people + 1), people), 1):
                self.add_order(w, d, o, c)

    def add_customer(self, w, d, c):
        rng, names = self.rng, self.options.customers // 3
        name = c - 1 if c <= names else nurand(rng, scaled_a(255, 1000, names), 0, names - 1, 157)
        person = self.text(8, 16), "OE", last_name(name), self.address()
        phone = f"{rng.randrange(10**16):016}"
        terms = "BC" if rng.random() < 0.1 else "GC", 5_000_000, rng.randint(0, 5000)
        account = -1000, 1000, 1, 0, self.text(300, 500)
        self.add("customers", w, d, c, *person, phone, LOADED_AT, *terms, *account)
        self.add("history", w, d, w, d, c, LOADED_AT, 1000, self.text(12, 24))

    def add_order(self, w, d, o, c):
        rng = self.rng
        new, count = o > self.options.customers * 7 // 10, rng.randint(5, 15)
        self.add("orders", w, d, o, c, LOADED_AT, None if new else rng.randint(1, 10), count, True)
        if new:
            self.add("new_orders", w, d, o)
        for n in range(1, count + 1):
            item = rng.randint(1, self.options.items)
            delivered, amount = (None, rng.randint(1, 999_999)) if new else (LOADED_AT, 0)
            self.add("order_lines", w, d, o, n, item, w, delivered, 5, amount, self.text(24, 24))


class Terminal:
    """Generates the transactions of one client, which has a home warehouse and district."""

    def __init__(self, number, options):
        self.rng, self.options = random.Random(1000 + number), options
        self.w = number % options.warehouses + 1
        self.d = number // options.warehouses % 10 + 1

    def maybe_remote(self, chance):
        if self.options.warehouses == 1 or self.rng.random() >= chance:
            return self.w
        return (
            self.w + self.rng.randrange(self.options.warehouses - 1)
        ) % self.options.warehouses + 1

    def customer(self, by_name):
        people = self.options.customers
        if self.rng.random() < by_name:
            return {
                "last": last_name(
                    nurand(self.rng, scaled_a(255, 1000, people // 3), 0, people // 3 - 1, 223)
                )
            }
        return {"c": nurand(self.rng, scaled_a(1023, 3000, people), 1, people, 259)}

    def new_order(self):
        rng, items = self.rng, self.options.items
        a = scaled_a(8191, 100_000, items)
        lines = [
            {
                "item": nurand(rng, a, 1, items, 7911),
                "supplier": self.maybe_remote(0.01),
                "quantity": rng.randint(1, 10),
            }
            for _ in range(rng.randint(5, 15))
        ]
        if rng.random() < 0.01:
            lines[-1]["item"] = items + 1
        return {"w": self.w, "d": rng.randint(1, 10), **self.customer(0), "lines": lines}

    def payment(self):
        d, c_w = self.rng.randint(1, 10), self.maybe_remote(0.15)
        c_d = d if c_w == self.w else self.rng.randint(1, 10)
        return {
            "w": self.w,
            "d": d,
            "c_w": c_w,
            "c_d": c_d,
            "amount": self.rng.randint(100, 500_000),
            **self.customer(0.6),
        }

    def order_status(self):
        return {"w": self.w, "d": self.rng.randint(1, 10), **self.customer(0.6)}

    def delivery(self):
        return {"w": self.w, "carrier": self.rng.randint(1, 10)}

    def stock_level(self):
        return {"w": self.w, "d": self.d, "threshold": self.rng.randint(10, 20)}
