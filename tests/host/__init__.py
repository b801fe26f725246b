"""Signals, web servers and the order of a stop."""
