from datetime import date

import covey


@covey.task(attempts=5)
def report(day: date, force: bool = False) -> int:
    return day.year


@covey.task
async def notify(user: int) -> None:
    await report.options(group=str(user)).asubmit(date.today(), force=True)


def handler(event: dict[str, str], context: covey.Context) -> int:
    item = covey.table("visits").get(event["name"])
    count = 1 if item is None else int(item.text()) + 1
    covey.table("visits").put(event["name"], count)
    covey.queue("greetings").send(event["name"], dedup=context.request_id)
    return count
