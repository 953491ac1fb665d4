"""The pretty-printers for expressions, statements and declarations."""
