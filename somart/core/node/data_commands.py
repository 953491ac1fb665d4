"""Runs the operator commands that can change data: `eval`, `import` and `cluster complete`."""

from collections.abc import Callable

from .. import parts
from ..errors import SomaError
from ..protocols.wire.messages import BULK, COMPLETE, EVAL, FORCE, Command, Done, Status
lazy from ..executor.app import App


async def run_data_command(app: App, command: Command, log: Callable[[str], None]) -> Done | Status:
    """Run a command, or say why this node cannot."""
    try:
        if command.name == COMPLETE:
            if app.deploy.complete is None:
                raise SomaError("the node is starting: try again")
            return Done(await app.deploy.complete(command.member == FORCE))
        commands = parts.load("data_commands")
        load = commands.import_bulk if command.member == BULK else commands.import_rows
        run = commands.evaluate if command.name == EVAL else load
        result: Done | Status = await run(app, command, log)
    except SomaError as error:
        return Done(str(error), True)
    return result
