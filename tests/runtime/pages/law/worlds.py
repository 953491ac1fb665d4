"""The users and the first rows of the starter and the shop.

Ann owns both organisations. In the first, Dan is an admin, Bob a member, and Eve is invited.
"""

from tests.runtime.pages.law.trial import World

_USERS = {name: [] for name in ("ann", "bob", "dan", "eve", "fay")}
_PASSWORD = "earl-grey-at-four"
_HINTS = {
    "email": [f"{name}@example.com" for name in ("ann", "bob", "eve", "new", "new")],
    "password": [_PASSWORD],
    "current_password": [_PASSWORD],
    "token": ["mailed"],
    "zone": ["UTC", "Europe/Berlin"],
}
_ORGANISATIONS = """
    let password_hash = hash_password("PASSWORD")
    for user in ["ann", "bob", "dan", "eve", "fay"] {
        accounts.set(user, { email: "{user}@example.com", joined: utc_now(), password_hash })
        token_hashes.set("{user}@example.com", sha256("mailed"))
        email_changes.set(user, { email: "new@example.com", token_hash: sha256("mailed") })
    }
    for number in [1, 2] { Orgs.create_org(ann, marked(number)) }
    members.set((1, "dan"), { org: 1, user: "dan", role: Admin })
    members.set((1, "bob"), { org: 1, user: "bob", role: Member })
    members.set((2, "fay"), { org: 2, user: "fay", role: Member })
    Orgs.invite(ann, 1, "eve@example.com", Member)
""".replace("PASSWORD", _PASSWORD)

STARTER = World(
    _ORGANISATIONS
    + """
    for number in range(10, 16) {
        let draft = { title: marked(number), body: marked(number + 10) }
        let note = Notes.add_note(ann, 1 + number % 2, draft)
    }
    notes.set(99, { id: 99, org: 1, author: "bob", title: marked(30), body: "" })
    """,
    _USERS,
    _HINTS,
    bypassing=("/api/invitations",),  # an invitation names its organisation to an outsider
)

_PURCHASES = {"unpaid": 81, "cart": 82, "offer": 83}
SHOP = World(
    _ORGANISATIONS
    + """
    for org in [1, 2] {
        let starts = utc_now() + 30d
        let draft = { slug: "gig-{org}", name: marked(10 + org), starts, live: true }
        let event = Events.create_event(org, draft).id
        let quota = Stock.create_quota(event, { name: marked(20 + org), size: 4 }).id
        let offer = { name: marked(30 + org), price: decimal("25.00"), quotas: [quota] }
        let product = Stock.create_product(event, offer).id
        let cart = Carts.open_cart("gig-{org}", [{ product, count: 2 }]).id
        let order = Orders.checkout(cart, { email: "b@example.com", name: marked(40 + org) }).id
        let data = { id: "charge-{org}", order, amount: 5000, currency: "EUR" }
        Payments.receive({ id: "notice", type: "charge.succeeded", data })
        Vouchers.create_voucher(event, { code: "free-0", discount: PercentOff { percent: 100 } })
        let payment = Payments.book_refund("charge-{org}", 5).id
        refunds.set(90 + org, { id: 90 + org, org, order, payment, amount: 5, state: Unknown })
        Payments.total_refunds(order)
    }
    let failed = { ...Payments.stored_refund(92), id: 93, state: Failed }
    refunds.set(failed.id, failed)
    Events.create_event(1, { slug: "draft", name: marked(50), starts: utc_now() + 30d })
    let gig = Events.stored(1)
    let seat = (products.values |> find(p => p.event == 1)) ?? fail(500, "no product")
    Stock.edit_quota(seat.quotas[0], { size: 9 })
    for id in [81, 82] {
        Carts.store_new(Carts.with_wish(gig, Carts.empty_cart(gig, id), { product: seat.id }))
    }
    Orders.checkout(81, { email: "b@example.com", name: marked(60) })
    let place = { id: 83, org: 1, event: 1, product: seat.id }
    Waitlist.offer(gig, seat, { ...place, email: "w@example.com", joined: utc_now() })
    let hash = sha256("mailed")
    links.set(hash, { hash, org: 1, event: 1, purchase: 84, issued: utc_now() })
    """,
    _USERS | {user: ["buyer"] for user in _PURCHASES},
    _HINTS
    | {
        "slug": ["gig-1", "opera", "circus", "fair"],
        "zone": ["UTC", "Europe/Berlin"],
        "time": ["19:30"],
        "currency": ["EUR", "CHF"],
        "code": ["free-1", "free-2", "free-3"],
        "quotas": [[1], [1], [2], [1, 3]],
        "product": [None, 2, 4],
        "secret": ["mailed"],
    },
    claims={user: {"purchase": purchase, "event": 1} for user, purchase in _PURCHASES.items()},
    mailed=tuple(f"/my/{purchase}" for purchase in _PURCHASES.values()),
)
