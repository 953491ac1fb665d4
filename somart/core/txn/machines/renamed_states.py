"""The histories and statistics of a state machine whose states are stored under former names."""

from collections.abc import Mapping
from typing import Any

from ...storage.entities import Entities, HistoryRecord, OverdueEntities, StateSummary
from ...storage.interface import Reader


class RenamedEntities:
    """`Entities` that report states by their current names. `stored` maps those to stored ones."""

    def __init__(self, entities: Entities, stored: Mapping[str, str]) -> None:
        self._entities = entities
        self._stored = stored
        self._current = {old: new for new, old in stored.items()}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._entities, name)

    def history(self, reader: Reader, entity: str) -> list[HistoryRecord]:
        records = self._entities.history(reader, entity)
        return [one._replace(state=self._current.get(one.state, one.state)) for one in records]

    def summaries(self) -> dict[str, StateSummary]:
        found = self._entities.summaries()
        return {self._current.get(state, state): one for state, one in found.items()}

    def overdue(self, state: str, before: int) -> OverdueEntities:
        return self._entities.overdue(self._stored.get(state, state), before)
