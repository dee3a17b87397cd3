from django.db import models


class Run(models.Model):
    """A call of a task, or an import of the project."""

    id = models.AutoField(primary_key=True)
    name = models.TextField()
