"""Six months of changes to Conduit, as edits to its source.

The API stays the same in all versions, so one client can check each of them.
"""

from collections.abc import Iterator
from pathlib import Path

CONDUIT = Path(__file__).resolve().parent / "conduit"
Edits = dict[str, str]

_ADDITIONS = """
    state review { initial: open  open -> flagged  flagged -> open }
    on flag(id: Int, wanted: Bool) [POST "/flags/{id}", public] {
        if flag_of(id) != wanted { transition(id, if wanted { "flagged" } else { "open" }) }
    }
    on flag_of(id: Int) -> Bool [GET "/flags/{id}", public] { get_status(id) == "flagged" }
    on remind(article: Int, user: Int) [POST "/notices", public] {
        later _notify(article, user) [in 8s]
    }
    on _notify(article: Int, user: Int) { notices.set("article {article} to user {user}", true) }
    on sent() -> List<String> [GET "/notices", public] { notices.keys }
    on credentials(id: String) [GET "/credentials/{id}", public] {
        { token: issue_token(id), hash: Users.hash_of(id) }
    }
    on inventory(first: Int, last: Int, people: Int)
        [GET "/inventory/{first}/{last}/{people}", public]
    {
        range(first, last) |> map(n => facts(0 - n - 1, "u{n % people}"))
    }
    on facts(id: Int, who: String) -> Map {
        let found = show(who, by_slug("t{id}"))["article"]
        let said = comments_of(id) |> map(c => show_comment(who, c))
        { article: found, comments: said, hash: Users.hash_of(who), flag: flag_of(0 - id - 1) }
    }
    on audit(low: Int) [GET "/audit/{low}", public] {
        let ids = range(low, low + 50)
        let all_comments = comments.values |> map(row => [row.article, row.id])
        let all_articles = articles.values |> map(row => [row.id, row.slug])
        let some = all_articles |> filter(pair => contains(ids, pair[0]))
        {
            comments: all_comments |> filter(pair => contains(ids, pair[0])),
            indexed_comments: ids |> map(id => comments_of(id) |> map(row => [id, row.id])),
            articles: some,
            indexed_articles: some |> map(pair => [by_slug(pair[1]).id, pair[1]])
        }
    }
    on seed(first: Int, last: Int, people: Int) [POST "/seed", public] {
        for n in range(first, last) {
            let who = "u{n % people}"
            let id = 0 - n - 1
            if n < people {
                let named = { id: who, username: who, email: "{who}@example.org" }
                users.set(who, { ...named, bio: "b{n}", image: (), hash: "h{n}" })
            }
            let text = { title: "t", description: "d", body: "body {n}", tagList: [] }
            articles.set(id, { id, slug: "t-{n + 1}", author: who, created: n, updated: n, text })
            if n < 3 * people { favorites.set((id, who), true) }
            if n < 2 * people {
                comments.set(id, { id, article: id, author: who, body: "c{n}", created: n })
            }
        }
    }
"""
_SEED = _ADDITIONS[_ADDITIONS.index("    on seed(") :]
_ADD_COMMENT = """    on add_comment(req: Request, slug: String, comment: NewComment) -> Map
        [POST "/api/articles/{slug}/comments", status(201), embed, user]
    {
        let new = { id: next_id(), article: by_slug(slug).id, author: Users.me(req).id }
        let stored = { ...new, body: Input.text("body", comment.body), created: now_ms() }
        comments.set(new.id, stored)
        { comment: show_comment(req.user, stored) }
    }
"""
_HASHES = "        hashes: Map<String, String> [persistent, consistent]\n"
_ARTICLE = "id: Int, slug: String, writer: String [was author], created: Int, updated: Int"
_USER = "id: String, username: String, email: String, about: String? [was bio], image: String?"
_WORDS = 'len(split(a.text.body, " "))'

CHANGES: dict[str, Edits] = {
    # The program gets what the changes need: a state machine, a job, and hashes in `users`.
    "the first version": {
        "    const PAGE_MAX = 100\n": f"    const PAGE_MAX = 100\n{_ADDITIONS}",
        "        comments: Map": "        notices: Map<String, Bool> [persistent]\n comments: Map",
        "            slug: a.slug,\n": f'            slug: a.slug, lang: "en", words: {_WORDS},\n',
        "email: String, bio: String?, image: String? }": (
            "email: String, bio: String?, image: String?, hash: String }"
        ),
        _HASHES: "",
        "hashes[id])": "hash_of(id))",
        "    on me(req": (
            "    on hash_of(id: String) -> String? { (users.get(id) ?? {}).hash }\n on me(req"
        ),
        "on store(given: User,": "on store(given: Map,",
        "let user = { ...given, email: Input.email(given.email) }\n"
        "        if password != () { hashes.set(user.id, Input.hashed(password)) }": (
            "let hash = if password != () { Input.hashed(password) }"
            ' else { hash_of(given.id) ?? "" }\n'
            "        let user = { ...given, email: Input.email(given.email), hash }"
        ),
    },
    "add a required field; rename bio and author": {
        _SEED: "",
        "text: Draft }": 'text: Draft, lang: String = "en" }',
        'lang: "en",': "lang: a.lang,",
        "text: article })": 'text: article, lang: "en" })',
        "slug: String, author: String,": "slug: String, writer: String [was author],",
        'slug: "", author:': 'slug: "", writer:',
        "article.author": "article.writer",
        "a.author": "a.writer",
        "email: String, bio: String?, image: String?, hash": (
            "email: String, about: String? [was bio], image: String?, hash"
        ),
        "email: user.email, bio: ()": "email: user.email, about: ()",
        "{ ...me(req), ...user }": "{ ...me(req), bio: me(req).about, ...user }",
        "...named, bio,": "...named, about: bio,",
        "bio: u.bio": "bio: u.about",
        "bio: user.bio": "bio: user.about",
    },
    "rename a slot, a state and a job; swap and add parameters; move a handler": {
        "favorites: Map<(Int, String), Bool> [": "likes: Map<(Int, String), Bool> [was favorites, ",
        "favorites.": "likes.",
        "open -> flagged  flagged ->": "reported [was flagged]  open -> reported  reported ->",
        '"flagged"': '"reported"',
        "later _notify(article, user)": "later _tell(user, article)",
        "on _notify(article: Int, user: Int)": (
            'on _tell(user: Int, article: Int, lang: String = "en") [was _notify]'
        ),
        _ADD_COMMENT: "",
        " on me(req": _ADD_COMMENT.replace("user]", "user, was Articles.add_comment]")
        + " on me(req",
    },
    "change an Int field to String": {
        "cell type Comment {": (
            "cell type OldComment { id: Int, article: Int, author: String, body: String,"
            " created: Int }\n"
            "cell type Comment {"
        ),
        "created: Int }\ncell type Draft": "created: String }\ncell type Draft",
        "comment.body), created: now_ms()": "comment.body), created: to_string(now_ms())",
        "timestamp(c.created)": "timestamp(to_int(trim(c.created)) ?? -1)",
        "    const PAGE_MAX": """    migrate 1 {
        convert comments(c: OldComment) { { ...c, created: to_string(c.created) } }
        revert comments(c: Comment) { { ...c, created: to_int(c.created) ?? 0 } }
    }
    const PAGE_MAX""",
    },
    "split hash off users": {
        f"cell type User {{ {_USER}, hash: String }}": (
            f"cell type OldUser {{ {_USER}, hash: String }}\ncell type User {{ {_USER} }}"
        ),
        "        follows: Map": f"{_HASHES}        follows: Map",
        "(users.get(id) ?? {}).hash }": """hashes.get(id) }
    migrate 1 {
        convert users(u: OldUser) into hashes { u.hash }
        convert users(u: OldUser) { without(u, "hash") }
    }""",
        "(given.email), hash }": "(given.email) }\n hashes.set(user.id, hash)",
    },
    "backfill, held": {
        'text: Draft, lang: String = "en" }': (
            'text: Draft, lang: String = "en", words: Int }\n'
            f'cell type OldArticle {{ {_ARTICLE}, text: Draft, lang: String = "en" }}'
        ),
        f"words: {_WORDS},": "words: a.words,",
        'text: article, lang: "en" })': 'text: article, lang: "en", words: 0 })',
        "{ ...a, slug }": f"{{ ...a, slug, words: {_WORDS} }}",
        "    const PAGE_MAX": f"""    migrate 2 [hold] {{
        convert articles(a: OldArticle) {{ {{ ...a, words: {_WORDS} }} }}
        revert articles(a: Article) {{ without(a, "words") }}
    }}
    const PAGE_MAX""",
    },
    "backfill": {"migrate 2 [hold]": "migrate 2"},
}


def versions() -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the name of each version with its files."""
    names = ("main.cell", "lib/users.cell", "lib/input.cell", "soma.toml")
    files = {name: (CONDUIT / name).read_text("utf-8") for name in names}
    for title, edits in CHANGES.items():
        for old, new in edits.items():
            assert any(old in text for text in files.values()), f"{title}: no {old!r} in Conduit"
            files = {name: text.replace(old, new) for name, text in files.items()}
        yield title, files
