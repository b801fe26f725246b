"""A service that shares work by key, and tells which process owns each sensor."""

SENSORS = """
import os
from statistics import fmean

from fastapi import FastAPI

import gossip
from gossip.contrib.fastapi import lifespan

plant = gossip.App("plant")
app = FastAPI(lifespan=lifespan(gossip.Node, plant))
readings = gossip.Entries[str, list[float]]()  # only the sensors that this worker owns


@plant.function(handover=readings)
async def record(sensor: str, value: float) -> dict[str, float | int]:
    latest = readings[sensor] = [*readings.get(sensor, []), value][-100:]
    return {"count": len(latest), "mean": fmean(latest), "owner": os.getpid()}


@app.post("/sensors/{sensor}")
async def post(sensor: str, value: float) -> dict[str, float | int]:
    return await record.at_owner(sensor, value)  # the first argument is the key
"""
