from django.db import models


class Item(models.Model):
    id = models.TextField(primary_key=True)
