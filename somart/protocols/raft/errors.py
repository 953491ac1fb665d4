"""Why a proposal or a read has failed."""

from __future__ import annotations


class ConsensusFailure(Exception):
    """A proposal or a read has failed. `definite`: it has certainly changed nothing."""

    def __init__(self, text: str, definite: bool) -> None:
        super().__init__(text)
        self.definite = definite


class ProposalTooLarge(ConsensusFailure):
    """A proposal was refused because it has too many bytes."""

    def __init__(self, size: int) -> None:
        super().__init__(f"a proposal of {size} bytes", definite=True)
        self.size = size
