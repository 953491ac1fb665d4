"""Laws: changes to a generated service, or to how it runs, that no client may notice."""
