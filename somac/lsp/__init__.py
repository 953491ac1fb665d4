"""The language server (design/tooling.md).

`symbol_index` records where each name is declared and used. `hover`, `completion`, `outline` and
`code_actions` compute responses without I/O. `documents` holds the open documents, and `server`
implements the protocol.
"""
