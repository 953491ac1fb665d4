"""Starts pricing: `python -m app -p 8080`."""

import sys

from ._somart.core.base.process_exit import exit_with_hooks
from ._somart.core.node import main as run_node
from .program import PROGRAM


def main() -> None:
    """Run a node until it is stopped. This is the console script's entry point."""
    exit_with_hooks(run_node(PROGRAM, sys.argv[1:], built=True))


if __name__ == "__main__":
    main()
