"""The results of a program's analyses, and what each of them has read (design/compiler.md).

    @tracked
    def read_plan(program: Program, body: Body) -> Terms: ...

This computes one plan for each body. In a `KeptProgram`, the plan also outlives each edit that
changes neither the code that it has read, nor the result of an analysis that it has called.
"""

from collections.abc import Callable, Hashable
from enum import Enum
from functools import wraps
from typing import Any, Concatenate, Protocol, cast

from somart.core.base.lazy_dataclass import Frozen

from .nodes import Node
from .source import Span

_NEVER = -1  # in place of a version
_PLAIN = (str, bytes, int, float, Enum, set, frozenset)


class Result:
    """The `value` of `call`, which is an analysis with its arguments. An input has no `call`.

    The value last `changed` in one version of the program, and was last `checked` in another.
    Unless its `reads` are known, it is computed again in each version.
    """

    __slots__ = ("call", "changed", "checked", "reads", "value")

    def __init__(self, call: tuple[Any, ...] = ()) -> None:
        self.call = call
        self.value: Any = None
        self.reads: tuple[Result, ...] | None = None if call else ()
        self.changed = self.checked = _NEVER


class Tracker:
    """The `version` of a program, and the `reads` of the analysis that is running, if any.

    Only a tracker that `is_recording` notes them. `any_code` is an input that each edit changes.
    """

    def __init__(self, is_recording: bool = False) -> None:
        self.is_recording = is_recording
        self.version = 0
        self.reads: dict[Result, None] | None = None
        self.any_code = Result()

    def note(self, result: Result) -> None:
        if self.reads is not None:
            self.reads[result] = None

    def refresh(self, result: Result) -> None:
        """Bring a result up to date. It is computed again only if one of its reads has changed."""
        outer, self.reads = self.reads, None
        try:
            if not self._is_valid(result):
                self._compute(result)
            result.checked = self.version
        except BaseException:
            if outer is not None:  # the caller may catch it, and so depend on all that led to it
                outer[self.any_code] = None
            raise
        finally:
            self.reads = outer

    def _is_valid(self, result: Result) -> bool:
        if result.reads is None:
            return False
        # In this order, each read is one that a new computation would make too.
        for read in result.reads:
            if read.checked != self.version:
                try:
                    self.refresh(read)
                except Exception:  # the computation meets it again, and may expect it
                    return False
            if read.changed > result.checked:
                return False
        return True

    def _compute(self, result: Result) -> None:
        is_tracked, analysis, *args = result.call
        reads: dict[Result, None] | None = {} if is_tracked and self.is_recording else None
        self.reads, result.reads = reads, None
        value = analysis(*args)
        result.reads = None if reads is None else tuple(reads)
        if result.changed == _NEVER or not _has_same_state(result.value, value):
            result.value, result.changed = value, self.version


class AnalysisCache:
    """The `results` of one program."""

    def __init__(self, tracker: Tracker | None = None) -> None:
        self.tracker = tracker or Tracker()
        self.results: dict[Hashable, Result] = {}

    def replace(self, key: Hashable, call: tuple[Any, ...]) -> Result:
        """Add a result. An earlier one has another owner, which an edit has made outdated."""
        result = self.results[key] = Result(call)
        return result

    def drop_at_each_edit(self) -> None:
        """Keep the running analysis from outliving an edit, as one that holds a position must."""
        self.tracker.note(self.tracker.any_code)


class HasAnalyses(Protocol):
    """A program, or the result of one of its `per_program` analyses."""

    @property
    def analyses(self) -> AnalysisCache: ...


def per_program[O: HasAnalyses, R](analysis: Callable[[O], R]) -> Callable[[O], R]:
    """Compute a fact about the whole program once, however many handlers ask for it.

    It is computed again after each edit. What has read it stays valid if its value is the same.
    """

    @wraps(analysis)
    def cached(owner: O) -> R:
        analyses = owner.analyses
        tracker, result = analyses.tracker, analyses.results.get(cached)
        if result is None or result.call[2] is not owner:
            result = analyses.replace(cached, (False, analysis, owner))
        if result.checked != tracker.version:
            tracker.refresh(result)
        if tracker.reads is not None:
            tracker.reads[result] = None
        return result.value  # type: ignore[no-any-return]  # `cast` would be a call

    return cached


def tracked[O: HasAnalyses, **P, R](
    analysis: Callable[Concatenate[O, P], R],
) -> Callable[Concatenate[O, P], R]:
    """Compute a fact once for its arguments, and keep it for as long as all that it has read.

    The arguments are positional. They are bodies, declarations and plain values, never the nodes
    inside a body. The result must not read code later, and no position but a node's own `span`
    may be in it: see `drop_at_each_edit`.
    """
    is_of_body = analysis.__code__.co_varnames[1 : analysis.__code__.co_argcount] == ("body",)

    @wraps(analysis)
    def cached(owner: O, *args: Any) -> R:
        key = (cached, id(args[0].root)) if is_of_body else (cached, *map(_identity, args))
        analyses = owner.analyses
        tracker, result = analyses.tracker, analyses.results.get(key)
        if result is None or result.call[2] is not owner:
            result = analyses.replace(key, (True, analysis, owner, *args))
        if result.checked != tracker.version:
            tracker.refresh(result)
        if tracker.reads is not None:
            tracker.reads[result] = None
        return result.value  # type: ignore[no-any-return]  # `cast` would be a call

    return cast("Callable[Concatenate[O, P], R]", cached)


def _identity(argument: Any) -> Hashable:
    return id(getattr(argument, "root", argument)) if isinstance(argument, Frozen) else argument


def _has_same_state(old: Any, new: Any) -> bool:
    """Also compare an analysis by its attributes. One that has cached something thus differs."""
    if type(old) is type(new) and hasattr(old, "analyses"):
        return _is_same(vars(old), vars(new))
    return _is_same(old, new)


def _is_same(old: Any, new: Any) -> bool:
    """Return whether plain data is equal. Any other object in it must be the same one."""
    if isinstance(old, Span):  # it moves with an edit, so a table would no longer find it
        return False
    if old is new:
        return True
    if type(old) is not type(new) or isinstance(old, Node):
        return False
    if isinstance(old, tuple | list):
        return len(old) == len(new) and all(map(_is_same, old, new))
    if isinstance(old, dict):
        return len(old) == len(new) and all(map(_is_same, old.items(), new.items()))
    if isinstance(old, Frozen):
        return all(_is_same(getattr(old, name), getattr(new, name)) for name in old.kinds)
    return isinstance(old, _PLAIN) and bool(old == new)


def _noting(method: Callable[..., Any]) -> Any:
    def noting(nodes: WatchedNodes, *args: Any) -> Any:
        nodes.tracker.note(nodes.code)
        return method(nodes, *args)

    return noting


class WatchedNodes(tuple[Any, ...]):
    """Nodes of a body. An analysis that looks at them depends on the input `code`."""

    tracker: Tracker
    code: Result

    __iter__ = _noting(tuple.__iter__)
    __getitem__ = _noting(tuple.__getitem__)
    __len__ = _noting(tuple.__len__)
    __contains__ = _noting(tuple.__contains__)
    __eq__ = _noting(tuple.__eq__)
    __ne__ = _noting(tuple.__ne__)
    __hash__ = _noting(tuple.__hash__)
    __add__ = _noting(tuple.__add__)
    __radd__ = _noting(lambda _nodes, _left: NotImplemented)  # the left operand then copies them
