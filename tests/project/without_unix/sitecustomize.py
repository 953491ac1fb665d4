"""On PYTHONPATH, this hides the modules, signals and calls that Python on Windows lacks.

Libraries such as trio choose by `sys.platform`, so only Soma's own modules get the reduced `os`,
`select`, `signal`, `socket` and `time`.
"""

import builtins
import re
import sys
import types

MODULES = ("fcntl", "grp", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty")
NAMES = {
    "os": r"fork|register_at_fork|get(e?[ug]id|pg.*|loadavg)|killpg|setsid|sysconf|statvfs|uname"
    r"|f?chown|fchmod|fdatasync|p(read|write)|pipe2|sched_.*|wait[3-4]?|WNOHANG"
    r"|O_(CLOEXEC|DIRECTORY|NONBLOCK|NOFOLLOW|ASYNC)",
    "select": r"e?poll|E?POLL.*|kqueue",
    "signal": r"SIG(?!ABRT|FPE|ILL|INT|SEGV|TERM|_IGN|_DFL).*|pthread_.*|alarm|.etitimer",
    "time": r"clock_.*|CLOCK_.*|pthread_.*|tzset",
    "socket": r"AF_UNIX|SO_REUSEPORT|(send|recv)_fds",
}


class Reduced(types.ModuleType):
    def __getattr__(self, name):
        if re.fullmatch(NAMES[self.__name__], name):
            raise AttributeError(f"module '{self.__name__}' has no attribute '{name}' here")
        return getattr(sys.modules[self.__name__], name)


def reduced_import(name, globals=None, locals=None, fromlist=(), level=0):
    module = real_import(name, globals, locals, fromlist, level)
    if module.__name__ == "somart.core.base.system":
        module.IS_LINUX = False
    importer = (globals or {}).get("__name__", "")
    is_own = re.search(r"^soma(c|rt)\b|\._somart\b", importer)
    return Reduced(name) if is_own and not level and name in NAMES else module


sys.modules.update(dict.fromkeys(MODULES))
real_import, builtins.__import__ = builtins.__import__, reduced_import
