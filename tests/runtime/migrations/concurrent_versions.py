"""Versions of a shop that run side by side."""


def shop(fields, more=""):
    return f"""
    cell type Old {{ {FIELDS} }}
    cell type Name {{ text: String }}
    cell type User {{ {fields} }}
    cell Shop {{
        memory {{
            users: Map<String, User> [persistent]
            hashes: Map<String, String> [persistent]
        }}
        on put(id: String, user: Any) {{ users.set(id, user) }}
        on one(id: String) {{ users.get(id) }}
        on rehash(id: String, hash: String) {{ hashes.set(id, hash) }}
        {more}
    }}"""


def converting(fields, result, more="", hold=""):
    return shop(fields, f"migrate 1 {hold} {{ convert users(u: Old) {{ {result} }} {more} }}")


FIELDS = "name: String, bio: String?, hash: String"
ANN = {"name": "Ann", "bio": "Likes tea", "hash": "h1"}
