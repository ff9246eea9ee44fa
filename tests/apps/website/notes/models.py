"""The one table of the site, beside Django's accounts and sessions."""

from django.conf import settings
from django.db import models


class Note(models.Model):
    author = models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)
    # One more than the highest. A transaction that reads outdated rows violates the constraint.
    position = models.IntegerField(unique=True)
    attachment = models.FileField(upload_to="notes/%Y/%m", unique=True)
