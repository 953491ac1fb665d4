"""The analyses that only programs of older editions need."""
