"""A pure expression of a row as JSON, which is part of the text of an index (design/storage.md).

A tree is a List that starts with one of these words:

* `path, type, guarded, steps`: index steps. `["items", n]` is the item of the n-th enclosing
  `each`. If a `guarded` path is `()`, the query never evaluates the expression, which gives `()`.
* `value, tag, text`: a constant. A variant is its name, here and in paths.
* `call, name, …`: a builtin or an operator. `list, …` makes a List.
* `if, test, then, otherwise` and `??, value, default`, which evaluate only what they need.
* `each, name, items, body`: `map`, `filter`, `any`, `all` or `count`.
* `pack, …`: the inputs of a fold, each `cell, function, type, value`. Its keys come first.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from .index_spec import EXPRESSION, PACKED, Column, Step, parse_index

Tree = list[Any]


GROUP_KEY = "key"
"""The function of a cell by which a fold groups. The others are sum, count, min and max."""


def step_of(tree: Tree) -> Step:
    """Return the index step of a tree. The planner must find no other step in its text."""
    return EXPRESSION, json.dumps(tree, separators=(",", ":")).replace("|", "\\u007c")


def tree_of(step: Step) -> Tree:
    return list(json.loads(step[1]))


def path_tree(steps: Sequence[Step], kind: str, is_guarded: bool = False) -> Tree:
    """Return the tree that computes what some steps do."""
    if len(steps) == 1 and steps[0][0] == EXPRESSION:
        return tree_of(steps[0])
    return ["path", kind, is_guarded, list(map(list, steps))]


def column_tree(text: str) -> Tree:
    (column,) = parse_index(text).columns
    return path_tree(column.steps, column.type)


def packed_column(cells: Sequence[Tree]) -> str:
    return str(Column((step_of(["pack", *cells]),), PACKED))


def subtrees(tree: Tree) -> Iterator[Tree]:
    """Yield a tree and all trees in it."""
    yield tree
    if tree[0] == "path":
        parts = [tree_of(step) for step in tree[3] if step[0] == EXPRESSION]
    else:
        parts = [part for part in tree if type(part) is list]
    for part in parts:
        yield from subtrees(part)


def with_paths(tree: Tree, convert: Callable[[tuple[Step, ...]], Sequence[Step]]) -> Tree:
    """Return a tree with the steps of each path converted."""
    if tree[0] == "path":
        return [*tree[:3], convert(tuple(map(tuple, tree[3])))]
    return [with_paths(part, convert) if type(part) is list else part for part in tree]
