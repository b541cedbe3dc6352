import os

from django.http import HttpResponse
from django.urls import path

from .jobs import redis
from .models import Item


def add(request, id):
    Item.objects.create(id=id)
    redis(f"RPUSH jobs {id}")
    return HttpResponse(id)


def show(request):
    return HttpResponse(" ".join([os.environ["RELEASE"], *(one.id for one in Item.objects.all())]))


urlpatterns = [path("items/<id>", add), path("items", show)]
