"""Submits so many calls, spread over all tasks: python driver.py CALLS"""

import importlib
import os
import sys

import django

on_celery = "REDIS" in os.environ and importlib.import_module("on_celery")
django.setup()
tasks = importlib.import_module("shop.tasks").ALL
for n in range(int(sys.argv[1])):
    task = tasks[n % len(tasks)]
    (task.delay if on_celery else task.submit)(n)
