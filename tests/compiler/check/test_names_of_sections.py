"""Section keywords can be used as ordinary names."""

from somac.frontend.syntax.lexer import SECTION_WORDS
from tests.compiler.check.checked_programs import app_of, errors


def test_contextual_keywords_are_valid_identifiers() -> None:
    words = sorted(SECTION_WORDS)
    slots = "\n".join(f"        {word}: Map<String, Int>" for word in words if word != "cell")
    handlers = "\n".join(f"    on {word}({word}: Int) {{ {word} + 1 }}" for word in words)
    steps = "\n".join(f"        let {word} = {word}(n)\n        n = {word}" for word in words)
    text = f"""cell A {{
    memory {{
{slots}
    }}
{handlers}
    on run(n: Int) {{
{steps}
        n
    }}
    on kept(n: Int) {{
        promise.set("a", n)
        after.set("a", promise.get("a") - 1)
        let where = after.get("a")
        "{{where}}"
    }}
}}
"""
    assert not errors(text)
    with app_of(text) as app:
        assert app.call("A", "run", [0]) == len(words)
        assert app.call("A", "kept", [5]) == "4"
