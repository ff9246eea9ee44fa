"""The pages of the site, and their addresses."""

import json

from django.contrib import auth
from django.contrib.auth.decorators import login_required
from django.contrib.auth.models import User
from django.core.files.storage import default_storage
from django.db import transaction
from django.db.models import Max
from django.http import FileResponse, HttpResponse, JsonResponse
from django.shortcuts import get_object_or_404
from django.template import engines
from django.urls import path

from .models import Note

PAGE = engines["django"].from_string(
    """<h1>Note {{ note.position }} by {{ note.author.username }}</h1>
<a href="/notes/{{ note.id }}/attachment">{{ note.attachment.size|filesizeformat }}</a>
<ul>{% for other in latest %}<li>{{ other.author.username }}: {{ other.attachment.name }}{% endfor %}</ul>
"""
)


def sign_up(request):
    user = User.objects.create_user(json.loads(request.body)["name"])
    auth.login(request, user)
    return JsonResponse({"id": user.id}, status=201)


@login_required
def add_note(request):
    upload = request.FILES["attachment"]
    note = Note(author=request.user)
    note.attachment.save(upload.name, upload, save=False)
    with transaction.atomic():
        note.position = (Note.objects.aggregate(last=Max("position"))["last"] or 0) + 1
        note.save()
    return JsonResponse({"id": note.id}, status=201)


@login_required
def one_note(request, number):
    note = get_object_or_404(Note, id=number)
    if request.method == "DELETE":
        note.delete()
        note.attachment.delete(save=False)
        return HttpResponse(status=204)
    latest = Note.objects.select_related("author").order_by("-position")[:10]
    return HttpResponse(PAGE.render({"note": note, "latest": latest}))


@login_required
def attachment(request, number):
    return FileResponse(get_object_or_404(Note, id=number).attachment.open())


@login_required
def avatar(request):
    name = f"avatars/{request.user.id}.png"
    if request.method == "POST":
        default_storage.delete(name)
        return JsonResponse({"name": default_storage.save(name, request.FILES["attachment"])}, status=201)
    return FileResponse(default_storage.open(name))


urlpatterns = [
    path("accounts", sign_up),
    path("notes", add_note),
    path("notes/<int:number>", one_note),
    path("notes/<int:number>/attachment", attachment),
    path("avatar", avatar),
]
