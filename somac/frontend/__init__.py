"""The compiler frontend: lexing, parsing, the AST, imports and syntax diagnostics."""
