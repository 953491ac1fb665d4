"""The program's own words for the lines of the table. They decide nothing."""

import re
from collections.abc import Iterator, Mapping
from textwrap import dedent, shorten

from ..frontend import nodes as n

IDENTIFIER = re.compile(r"[^\W\d]\w*")
WIDTH = 96
"""The length of a line about a route, without its indentation."""
_LONGEST_ARGUMENT = 32
_TOKEN = re.compile(r'"""[\s\S]*?"""|"(?:\\.|[^"\\])*"|//.*|\s+|\.\.\.|\.?\w+|&&|\|\||.')
_OPENING, _CLOSING = ("(", "[", "{"), (")", "]", "}")
_TITLE = re.compile(r'(?m)^policy +"(?:\\.|[^"\\])*"')
_SIMPLE = re.compile(r'[\w.?\[\]"]+(\(.*\))?')


def one_line(node: n.Node, arguments: Mapping[str, str]) -> str:
    """Return some code on one line, with the `arguments` in place of a helper's parameters."""
    if isinstance(node, n.Binary) and isinstance(node.left, n.Name) and not node.left.span.text:
        name = node.left.name  # This is what loading makes of `x ?? fail(…)`.
        return f"{arguments.get(name, name)} != ()"
    tokens = [token for token in _TOKEN.findall(node.span.text) if not token.startswith("//")]
    words, brackets = [], [""]
    for at, token in enumerate(tokens):
        if token in _OPENING:
            brackets.append(token)
        elif token in _CLOSING and brackets[1:]:
            brackets.pop()
        if arguments.get(token, token) != token:
            previous, following = "".join(tokens[:at]).rstrip(), "".join(tokens[at + 1 :]).lstrip()
            starts_entry = brackets[-1] == "{" and previous.endswith(("{", ","))
            if starts_entry and following.startswith((",", "}")):  # `{ name }`
                token = f"{token}: {arguments[token]}"
            elif not following.startswith(":"):
                token = arguments[token]
        words.append(token)
    return " ".join("".join(words).split())


def argument_text(text: str) -> str | None:
    """Return the words for a parameter inside a helper, or None if its own name reads better."""
    return text if len(text) <= _LONGEST_ARGUMENT and _SIMPLE.fullmatch(text) else None


def negated(text: str) -> str:
    """Return the opposite of a condition."""
    if not re.search(r"&&|\|\|| \?\? ", text) and text.count(" == ") + text.count(" != ") == 1:
        return re.sub(r" [=!]= ", lambda match: " != " if "==" in match[0] else " == ", text)
    if _SIMPLE.fullmatch(text.removeprefix("!")):
        return text[1:] if text.startswith("!") else f"!{text}"
    return f"!({text})" if text else ""


def is_disjunction(text: str) -> bool:
    """Return whether a condition has a `||` outside its brackets."""
    return any(operand.startswith("||") for operand in _operands(text))


def shortened(text: str) -> str:
    return shorten(text, WIDTH, placeholder=" …")


def declaration(node: n.Node, body: n.Block | None = None) -> str:
    """Return the source of a declaration, without the title of a policy, in few lines."""
    source, start = node.span.source.text, node.span.start
    match body:
        case n.Block((n.ExprStmt(test),)) if "{" not in test.span.text:
            head = without_titles(" ".join(_operands(source[start : body.span.start])))
            first, *others = _operands(body.span.text[1:-1])
            lines = [f"{head} {{ {first}"]
            for operand in others:
                if len(f"{lines[-1]} {operand} }}") > WIDTH:
                    lines.append(f"    {operand}")
                else:
                    lines[-1] += f" {operand}"
            if all(len(operand) <= WIDTH for operand in (first, *others)):
                return "\n".join(lines) + " }"
    column = start - source.rfind("\n", 0, start) - 1
    text = without_titles(dedent(" " * column + node.span.text))
    return re.sub(r"(\n[^/\n]*)\n}\Z", r"\1 }", text)  # unless that line may have a comment


def without_titles(source: str) -> str:
    return _TITLE.sub("policy", source)


def _operands(condition: str) -> Iterator[str]:
    """Yield the parts between the `&&` and `||` that are not in brackets."""
    line, depth = "", 0
    for token in _TOKEN.findall(condition):
        if token in ("&&", "||") and not depth:
            yield line.strip()
            line = ""
        depth += (token in _OPENING) - (token in _CLOSING)
        is_space = token.isspace() or token.startswith("//")
        line = f"{line.rstrip()} " if is_space else line + token
    yield line.strip()
