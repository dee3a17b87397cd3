"""As many tasks as the variable TASKS says, for Celery if REDIS is set, and otherwise for Covey."""

import os
import time

import requests
from rest_framework import serializers

from .models import Run

if "REDIS" in os.environ:
    from celery import shared_task as task
else:
    from covey import task


class RunSerializer(serializers.ModelSerializer):
    class Meta:
        model = Run
        fields = ["id", "name"]


def declare(name):
    @task(name=name)
    def work(order: int) -> int:
        """Write a row, and prepare a request whose answer takes 20 ms."""
        run = Run.objects.create(name=name)
        request = requests.Request("POST", f"https://shop.invalid/{order}", json=RunSerializer(run).data).prepare()
        time.sleep(0.02)
        return len(request.body)

    return work


ALL = [declare(f"task{n}") for n in range(int(os.environ["TASKS"]))]
Run.objects.create(name="import")
