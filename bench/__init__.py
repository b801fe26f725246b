"""Benchmarks. `ci/run bench` runs them and checks them against targets.toml."""
