"""Every command takes the databases of a sharded service as repeated options."""

import typer

from somac.cli.commands import app


def options_named(name, command):
    yield from ((command.name, option) for option in command.params if name in option.opts)
    for child in getattr(command, "commands", {}).values():
        yield from options_named(name, child)


def test_no_command_keeps_only_the_last_database():
    options = list(options_named("--database", typer.main.get_command(app)))
    assert {"import", "eval", "purge", "retry"} <= {command for command, _ in options}
    assert [command for command, option in options if not option.multiple] == []
