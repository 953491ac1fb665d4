"""Chooses the modules and data files that a package has for its Python handlers.

A file is wanted if it is in one of the program's Python packages, if a module builds its path, as
in `Path(__file__).parent / "templates"`, or if `[python] data` matches it. A wanted file that may
be a secret needs its exact path there. The build names what a module may miss (design/tooling.md).
"""

import ast
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath

from pathspec import GitIgnoreSpec

from ...codegen.package import WRITTEN
from ...resolve.code.python_modules import folder_of, module_paths, nodes_of, own_files
from ..pipeline.compile_pipeline import CompilationUnit, static_folder
from .secret_files import may_be_secret

_UNSTATED = "a Python module may read it"
_OWN_LOCATION = re.compile(r"__(file|spec|path)__|importlib\b.*\bresources|pkgutil|PackageLoader")
_UPWARDS = re.compile(r"""parents\[|parent\.parent|dirname\(\S*dirname|pardir|["'/]\.\.["'/]""")
_COMPUTED_IMPORT = re.compile(r"""(import_module|__import__)\(\s*[^\s"']""")
_JOINS = ("join", "joinpath", "with_name", "get_data")
_READS = ("open", "Path", "listdir", "glob", "FileSystemLoader")
_PROJECT_FILES = GitIgnoreSpec.from_lines(
    [
        *(".*", "*.cell", "soma.toml", "*.access.toml", "/README*", "/AGENTS.md", "/LICENSE*"),
        *("/tests", "/Dockerfile", "/compose.yaml", "/kubernetes*.yaml", "/*.service", "/*.timer"),
    ]
)
"""What a project has for Soma and for people, which is not worth a warning."""


class PythonFiles:
    """The files to include, by their paths in the project. Raises OSError and ValueError.

    `omitted` has the reason for each file that a module may need and that is left out.
    `inferred` are the included files outside Python packages that `[python] data` does not state.
    """

    def __init__(self, unit: CompilationUnit) -> None:
        self.root = folder_of(unit.program)
        self.included: list[PurePosixPath] = []
        self.inferred: list[PurePosixPath] = []
        self.omitted: dict[PurePosixPath, str] = {}
        self._patterns = unit.manifest.python.data
        self._stated = GitIgnoreSpec.from_lines(self._patterns)
        self._exact = {PurePosixPath(pattern.lstrip("/")) for pattern in self._patterns}
        self._ignore_files: dict[Path, GitIgnoreSpec] = {}
        self._handlers = set(module_paths(unit.program))
        own = own_files(unit.program)
        self._own = {file.relative_to(self.root).parts[0] for file in own}
        self._uses = _Uses(self.root, [file for file in own if file.suffix == ".py"])
        compiled = [static_folder(unit), *map(Path, unit.program.inputs)]
        if frontend := unit.manifest.serve.frontend:
            compiled.append(self.root / frontend)
        self._compiled = {path.resolve() for path in compiled}
        if own or self._patterns:
            for folder in _folders_above(self.root):
                self._read_ignore_file(folder)
            if self._is_ignored(Path(unit.program.source.path).resolve()):
                self._ignore_files.clear()  # The project is no part of the repository around it.
            self._visit(self.root, self._uses.reads_root)
        for pattern in self._patterns:
            matches = GitIgnoreSpec.from_lines([pattern]).match_file
            if not pattern.startswith("!") and not any(map(matches, self.included)):
                raise ValueError(f"`[python] data` in soma.toml: '{pattern}' includes no file")

    def omissions(self) -> dict[str, str]:
        """Return `omitted`, with a folder in place of its files if it has no included one."""
        entered = {*name.parents for name in self.included}
        shown = {}
        for name, reason in self.omitted.items():
            folders = [folder for folder in name.parents[:-1] if folder not in entered]
            shown[f"{folders[-1]}/" if folders and reason == _UNSTATED else str(name)] = reason
        return shown

    def _visit(self, folder: Path, is_named: bool) -> None:
        """Visit a folder. If a module names it but none of its entries, it may read them all."""
        self._read_ignore_file(folder)
        entries = sorted(path for path in folder.iterdir() if path.name != "__pycache__")
        named = [path for path in entries if path.name in self._uses.joined]
        if not named and folder != self.root:
            named = entries
        for path in entries:
            if not self._may_matter(path):
                continue
            if path.is_dir() and self._may_enter(path):
                self._visit(path, is_named and path in named)
            else:
                self._decide(path, is_named and path in named)

    def _read_ignore_file(self, folder: Path) -> None:
        lines = []
        for rules in (folder / ".git/info/exclude", folder / ".gitignore"):  # later rules win
            if rules.is_file():
                lines += rules.read_text("utf-8-sig", "replace").splitlines()
        if lines:
            self._ignore_files[folder] = GitIgnoreSpec.from_lines(lines)

    def _may_matter(self, path: Path) -> bool:
        """Spare the walk through a large folder, such as a home, that no module reads."""
        top = PurePosixPath(self._name(path).parts[0])
        return bool(self._patterns) or top.name in self._own or self._uses.may_read(top)

    def _may_enter(self, folder: Path) -> bool:
        name = self._name(folder)
        if any(name in path.parents for path in self._exact):
            return True
        markers = ("pyvenv.cfg", WRITTEN, "soma.db")  # of an environment, a build, a node's data
        is_foreign = any(os.path.exists(folder / marker) for marker in markers)
        is_foreign = is_foreign or folder.name == "node_modules" or folder.name.startswith(".")
        if folder.is_symlink():  # a link further down could form a cycle
            is_foreign |= folder.parent != self.root or self.root not in folder.resolve().parents
        return not is_foreign and os.access(folder, os.R_OK)

    def _decide(self, path: Path, is_named: bool) -> None:
        name = self._name(path)
        is_stated = self._stated.check_file(f"{name}/" if path.is_dir() else name).include
        is_own = name.parts[0] in self._own
        if is_stated is False:
            return
        if not (is_stated or is_own or is_named):
            if self._uses.may_read(name) and self._may_be_data(path):
                self.omitted[name] = _UNSTATED
        elif reason := self._objection(path):
            if is_own and path.suffix == ".py" and self._uses.imports(name):
                raise ValueError(
                    f"'{name}' is imported, but {reason}: add \"{name}\" to `[python] data` in"
                    f' soma.toml to include it, or "!{name}" to leave it out'
                )
            self.omitted[name] = reason
        else:
            self.included.append(name)
            if not (is_stated or is_own):
                self.inferred.append(name)

    def _may_be_data(self, path: Path) -> bool:
        name = self._name(path)
        if name.parts[0] in self._uses.mentioned:
            return True
        if _PROJECT_FILES.match_file(name) or not self._compiled.isdisjoint([path, *path.parents]):
            return False
        return path.is_file() or path.is_symlink()

    def _objection(self, path: Path) -> str | None:
        """Return why a wanted file is left out, or None."""
        name = self._name(path)
        if not path.is_file():
            return "it is no plain file or folder of the project"
        if name in self._exact or path in self._handlers:
            return None
        target = path if path.parent == self.root and path.suffix == ".py" else path.resolve()
        if not target.is_relative_to(self.root):
            return "it links to a file outside the project"
        for file in dict.fromkeys([path, target]):
            name = self._name(file)
            if any(part.startswith(".") for part in name.parts):
                return "it is hidden"
            if self._is_ignored(file):
                return "git ignores it"
            if file.suffix != ".py" and may_be_secret(file, name):
                return "it may hold a secret"
        return None

    def _is_ignored(self, file: Path) -> bool:
        for folder in file.parents:  # the nearest rule wins
            if rules := self._ignore_files.get(folder):
                is_ignored = rules.check_file(file.relative_to(folder)).include
                if is_ignored is not None:
                    return is_ignored
        return False

    def _name(self, path: Path) -> PurePosixPath:
        return PurePosixPath(path.relative_to(self.root).as_posix())


def _folders_above(project: Path) -> Sequence[Path]:
    """Return the folders above a project that are in its git repository."""
    for depth, folder in enumerate([project, *project.parents]):
        if os.path.exists(folder / ".git"):
            return project.parents[:depth]
    return ()


class _Uses:
    """What the source of some modules says about the files that they read.

    If one `reads_root`, it finds the project's folder by its own location. `joined` are the names
    that they append to paths, and `mentioned` also those that they open in the working directory.
    """

    def __init__(self, root: Path, modules: Sequence[Path]) -> None:
        self.reads_root = self._imports_by_name = False
        self.joined: set[str] = set()
        self.mentioned: set[str] = set()
        self._imported: set[str] = set()
        for module in modules:
            source = module.read_text("latin-1")
            if _OWN_LOCATION.search(source) and (module.parent == root or _UPWARDS.search(source)):
                self.reads_root = True
            if _COMPUTED_IMPORT.search(source):
                self._imports_by_name = True
            for node in nodes_of(module):
                self._read(node, root)
        if self.reads_root:
            self.mentioned |= self.joined

    def _read(self, node: ast.AST, root: Path) -> None:
        match node:
            case ast.alias(name=str(name)) | ast.ImportFrom(module=str(name)):
                self._imported.update(name.split("."))
            case ast.BinOp(op=ast.Div(), right=operand):
                self.joined.update(_path_parts([operand]))
            case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name), args=arguments):
                if name in _JOINS:
                    self.joined.update(_path_parts(arguments))
                elif name in _READS:
                    self.mentioned.update(_path_parts(arguments[:1]))
            case ast.Constant(value=str(text)) if os.path.isfile(root / text.lstrip("/")):
                self.mentioned.update(text.split("/"))

    def imports(self, module: PurePosixPath) -> bool:
        """Return whether an import statement has the name of a module."""
        return (module.parent.name if module.stem == "__init__" else module.stem) in self._imported

    def may_read(self, name: PurePosixPath) -> bool:
        if name.suffix == ".py":
            return self._imports_by_name
        return self.reads_root or name.parts[0] in self.mentioned


def _path_parts(operands: Sequence[ast.expr]) -> Iterator[str]:
    for operand in operands:
        pieces = operand.values if isinstance(operand, ast.JoinedStr) else [operand]
        for piece in pieces:
            if isinstance(piece, ast.Constant) and isinstance(piece.value, str):
                yield from piece.value.split("/")
