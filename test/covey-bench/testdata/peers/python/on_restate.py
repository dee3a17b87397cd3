import restate
from work import awork

service = restate.Service("task")


@service.handler()
async def run(context: restate.Context, event: dict) -> dict:
    size = len(event["text"])
    for i in range(event["steps"]):
        size = await context.run_typed(f"add-{i + 1}", awork, event=event, result=size + 1)
    return {"size": size}


app = restate.app([service])
