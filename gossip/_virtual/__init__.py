"""Whole programs in virtual time: `gossip.sim.test`, `World` and `Host` are made here."""
