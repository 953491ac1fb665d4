"""Login through an OpenID Connect provider, on Authlib."""
