"""Graph algorithms that the verifier and the simulator share."""

from collections.abc import Iterable, Sequence


def strongly_connected_components(
    successors: Sequence[Iterable[int]], inside: Sequence[int]
) -> list[list[int]]:
    """Return the components of a subgraph in reverse topological order.

    Nodes are numbered from 0, and `inside[node]` is true for those of the subgraph. This is
    Tarjan's algorithm with an explicit stack, so long paths cannot exceed the recursion limit.
    """
    done = len(successors) + 1
    low = [0] * len(successors)  # 0: unvisited; `done`: in a component, above every position
    stack: list[int] = []
    found: list[list[int]] = []
    for root, included in enumerate(inside):
        if not included or low[root]:
            continue
        stack.append(root)
        low[root] = 1
        path = [(root, 1, iter(successors[root]))]  # with each node's position on the stack
        while path:
            node, position, targets = path[-1]
            for target in targets:
                if not low[target]:
                    if inside[target]:
                        stack.append(target)
                        low[target] = len(stack)
                        path.append((target, len(stack), iter(successors[target])))
                        break
                elif low[target] < low[node]:
                    low[node] = low[target]
            else:
                path.pop()
                if low[node] == position:
                    found.append(stack[position - 1 :][::-1])
                    del stack[position - 1 :]
                    for member in found[-1]:
                        low[member] = done
                elif low[node] < low[path[-1][0]]:
                    low[path[-1][0]] = low[node]
    return found
