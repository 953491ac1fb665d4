"""The compiler frontend: lexing, parsing, the AST, imports and syntax diagnostics.

Reading order, from the lowest layer up:

1. `base/`: helpers that know nothing of the language.
2. `catalogue/`: the tables of builtins, operators and slot operations.
3. `source`, `nodes`, `program` and `diagnostics`: source files, the syntax tree, the loaded program
   and diagnostics.
4. `syntax/`: tokens, and the printing and local rewriting of syntax trees.
5. `parser/`: source text to a syntax tree.
6. `expansion/`: expands constants, defaults, type aliases and derived records.
7. `declarations/`: turns policies, rules, settings and migrations into plainer constructs.
8. `linking/`: joins parsed files into the program that later phases see.
"""
