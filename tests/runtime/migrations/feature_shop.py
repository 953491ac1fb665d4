"""A shop to which a test adds the feature that it migrates."""


def shop(slot, more=""):
    return f"""
    cell type User {{ email: String, age: Int }}
    cell Shop {{
        memory {{ {slot} }}
        on put(id: Any, row: Any) {{ rows.set(id, row) }}
        on one(id: Any) {{ rows.get(id) }}
        {more}
    }}"""


CENTS = "rows: Map<String, Int> [persistent]"
TIMES = "migrate 1 { convert rows(old: Int) { old * 100 } }"
