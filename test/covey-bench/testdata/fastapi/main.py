import asyncio
import json

from fastapi import FastAPI

app = FastAPI()


@app.get("/hello")
async def hello():
    return {"ok": True}


@app.get("/wait")
async def wait():
    await asyncio.sleep(0.1)
    return {"ok": True}


@app.get("/compute")
async def compute():
    items = [{"id": i, "name": f"item {i}"} for i in range(10000)]
    return {"ok": len(json.loads(json.dumps(items))) == len(items)}
