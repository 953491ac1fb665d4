"""Entry point for `python -m somac`, which is equivalent to the `somac` command."""

from .cli import main

main()
