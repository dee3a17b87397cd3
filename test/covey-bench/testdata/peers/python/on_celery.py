import os

import celery
import work

app = celery.Celery("tasks", broker=os.environ["REDIS"] + "/0", backend=os.environ["REDIS"] + "/1")
app.conf.task_acks_late = True  # as in Covey, a task outlives its worker
app.conf.worker_prefetch_multiplier = 64  # Celery's advice for short tasks
app.conf.broker_pool_limit = 64  # one for each submitter
task = app.task(name="task")(work.task)
