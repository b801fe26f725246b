"""Mutual TLS: names, the authority, and who signs when."""
