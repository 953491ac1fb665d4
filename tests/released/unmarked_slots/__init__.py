"""Data that Soma 0.8.0 has stored for slots without `persistent`."""
