"""Errors of proposals and reads."""


class ConsensusFailure(Exception):
    """A proposal or read failed. If `definite` is true, it is known to have had no effect."""

    def __init__(self, text: str, definite: bool) -> None:
        super().__init__(text)
        self.definite = definite


class ProposalTooLarge(ConsensusFailure):
    """A proposal was rejected because it exceeds the size limit."""

    def __init__(self, size: int, most: int) -> None:
        super().__init__(f"a proposal of {size} bytes", definite=True)
        self.size = size
        self.most = most
