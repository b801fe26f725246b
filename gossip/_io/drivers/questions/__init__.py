"""`Node.request` by one packet each way: `asking` and `answering`, and the `notes` between them.

docs/protocol/deviations.md describes the protocol, and why no question is handled twice.
"""
