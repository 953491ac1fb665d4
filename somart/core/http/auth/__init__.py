"""Authentication primitives, independent of HTTP: passwords, API keys, sessions and signatures."""
