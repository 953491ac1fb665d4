"""The properties that a program and its manifest state.

The code generator reads them to enforce them, and the verifier to prove them.
"""
