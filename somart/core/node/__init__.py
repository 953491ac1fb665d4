"""A running process: options, startup, shutdown and embedding."""

lazy from .process import main as main
