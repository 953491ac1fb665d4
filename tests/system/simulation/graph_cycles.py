"""Cycle detection in directed graphs whose nodes are integers."""

from collections import deque
from collections.abc import Iterable, Mapping

from somart.core.base.graphs import strongly_connected_components

Graph = Mapping[int, Iterable[int]]


def strong_components(edges: Graph) -> list[list[int]]:
    """Return the strongly connected components that have more than one node."""
    nodes = sorted({*edges, *(target for targets in edges.values() for target in targets)})
    numbers = {node: number for number, node in enumerate(nodes)}
    successors = [[numbers[target] for target in edges.get(node, ())] for node in nodes]
    found = strongly_connected_components(successors, [True] * len(nodes))
    return [[nodes[number] for number in component] for component in found if len(component) > 1]


def shortest_cycle(edges: Graph, component: list[int]) -> list[int]:
    """Return the shortest cycle through any of the first 50 nodes of a strong component."""
    inside = set(component)
    best: list[int] = []
    for start in sorted(component)[:50]:  # finds a short one; trying all would be quadratic
        before: dict[int, int] = {}
        queue = deque([start])
        while queue:
            node = queue.popleft()
            if node != start and start in edges.get(node, ()):
                cycle = [node]
                while cycle[-1] != start:
                    cycle.append(before[cycle[-1]])
                if not best or len(cycle) < len(best):
                    best = cycle[::-1]
                break
            for other in edges.get(node, ()):
                if other in inside and other != start and other not in before:
                    before[other] = node
                    queue.append(other)
    return best
