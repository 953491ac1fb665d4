"""Password verification, also of other systems' hashes, on bcrypt and argon2-cffi."""
