"""Requests to a node from outside its pool: pings, its report, and its records."""
