"""Eventually and causally consistent memory: versioned writes, replicated asynchronously."""
