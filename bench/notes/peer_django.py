"""The notes service with Django and its ORM: `peer_django.py URL PORT`."""

import json
import os
import sys
from pathlib import Path

import jwt
from django.db import models
from django.http import HttpResponse, JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from django_server import Server, configure

SECRET = os.environ["NOTES_SECRET"]
configure(sys.argv[1])


class Note(models.Model):
    owner = models.TextField()
    title = models.CharField(max_length=200)
    body = models.TextField()
    done = models.BooleanField(default=False)
    created = models.DateTimeField(auto_now_add=True)

    class Meta:
        app_label = db_table = "notes"


def user_of(request):
    return jwt.decode(request.headers["authorization"][6:], SECRET, ["HS256"])["sub"]


def shown(note):
    return {field.name: getattr(note, field.name) for field in Note._meta.fields}


def save(note, request):
    draft = json.loads(request.body)
    note.title = draft["title"]
    note.body = draft["body"]
    note.done = draft.get("done", False)
    note.clean_fields()
    note.save()
    return note


def notes(request):
    if request.method == "POST":
        return JsonResponse(shown(save(Note(owner=user_of(request)), request)), status=201)
    page = Note.objects.filter(owner=user_of(request)).order_by("-id")[:20]
    return JsonResponse(list(map(shown, page)), safe=False)


def note(request, id):
    row = get_object_or_404(Note, id=id, owner=user_of(request))
    if request.method == "DELETE":
        row.delete()
        return HttpResponse(status=204)
    return JsonResponse(shown(save(row, request) if request.method == "PUT" else row))


urlpatterns = [
    path("__soma/ready", lambda _request: JsonResponse({"ready": True})),
    path("notes", notes),
    path("notes/<int:id>", note),
]

if __name__ == "__main__":
    Server(sys.argv[2]).run()
