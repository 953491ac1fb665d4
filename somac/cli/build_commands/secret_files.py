"""Recognizes the files that may hold credentials or a node's data, which no package should have.

It errs towards suspicion: the build names each such file, and `[python] data` can include it.
"""

import re
from pathlib import Path, PurePosixPath

_SECRET_FOLDER = re.compile(r"secrets?|credentials?|keys|private", re.IGNORECASE)
_SECRET_NAME = re.compile(
    r"""id_(rsa|dsa|ecdsa|ed25519).* | env(\..*)? | (ht)?passwd | _?netrc | pgpass.*
    | .*\.(env|key|secret|token|der|pk?8|p12|pfx|ppk|jks|keystore|keytab|kdbx|gpg)(\..*)?
    | .*\.(tfvars|tfstate)(\..*)? | .*(access|api|private|secret|signing)[_.-]?keys?(\.\w+)?
    | (.*[_.-])? (secret|credential|cred|password|token|(api|private)?key|service.account)s?
      (\.(txt|json|toml|ya?ml|ini|cfg|conf|xml|csv|pem|der|bin|dat|pickle|local|prod))*
    | .*(~|\.(bak|orig|log))""",
    re.IGNORECASE | re.VERBOSE,
)
_SECRET_CONTENT = re.compile(
    rb"""PRIVATE[ ]KEY(?:[ ]BLOCK)?----- | PuTTY-User-Key-File | AGE-SECRET-KEY-
    | \ASQLite[ ]format[ ]3 | \A\{"soma_backup"
    | ://[^\s/:@]*:[^\s/@{$]+@  # a URL with a password
    | \b(?:[sr]k_(?:live|test)_|whsec_|gh[pousr]_|github_pat_|xox[abprs]-|AKIA|AIza)[\w-]{12}""",
    re.VERBOSE,
)
_NO_SETTINGS_SUFFIX = re.compile(r"\.(html?|j2|jinja2?|md|rst|css|m?js|svg|pot?|pyi|sql)", re.I)
"""Templates and code, which mention passwords. Any other text may be settings."""
_SECRET_SETTING = re.compile(
    rb"""(?:passw(?:or)?d|pass(?:phrase)?|pwd|secret|token|[_-]key|apikey)["']?[ \t]*[:=>][ \t]*
    ["']?[^\s"'{$<\[]
    | (?:passw(?:or)?d|pwd|secret|token|[_-]key|apikey)["']\s+value=["'][^"'{$]  # XML
    | \A[^\n]{0,999}[,;]"?(?:password|secret[ _]access[ _]key|secret)"?[,;\r\n]  # a column of CSV
    | \A\s*(?=\S*\d)[\w+/=.-]{20,}\s*\Z  # nothing but a key""",
    re.IGNORECASE | re.VERBOSE,
)


def may_be_secret(file: Path, name: PurePosixPath) -> bool:
    """Judge a data file by its content, and by its `name` in the project. Raises OSError."""
    if _SECRET_NAME.fullmatch(name.name) or any(map(_SECRET_FOLDER.fullmatch, name.parent.parts)):
        return True
    content = file.read_bytes()
    if _SECRET_CONTENT.search(content):
        return True
    if b"\0" in content or _NO_SETTINGS_SUFFIX.fullmatch(name.suffix):
        return False
    return bool(_SECRET_SETTING.search(content))
