"""`--workers N`: several stateless nodes behind one port, and the process that supervises them."""
