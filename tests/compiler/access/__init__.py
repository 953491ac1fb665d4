"""The access table: its entries, its file, and the law that nodes stay within it."""
