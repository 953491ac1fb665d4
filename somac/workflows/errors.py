"""The errors that keep a workflow from being lowered."""

MISPLACED, UNSTORABLE, UNWATCHED = "E265", "E266", "E267"


class InvalidWorkflow(Exception):
    """The arguments are a diagnostic's code, its message, the node that it is about, and a fix."""
