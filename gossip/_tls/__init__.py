"""Mutual TLS between members, and between services. Knows neither HTTP nor the catalogue."""
