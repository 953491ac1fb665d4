"""The version of Soma. The compiler, the runtime and pyproject.toml all read it from here."""

VERSION = "0.10.0"
