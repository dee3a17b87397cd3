import os

import celery

app = celery.Celery("shop", broker=os.environ["REDIS"] + "/0", backend=os.environ["REDIS"] + "/1")
app.autodiscover_tasks()
