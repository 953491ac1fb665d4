"""Tables, indexes, the row cache and the encoding of stored values."""
