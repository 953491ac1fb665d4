"""The tables, caches and indexes of the embedded backends. Nothing else imports them."""
