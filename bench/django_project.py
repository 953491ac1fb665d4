"""A Django project of twelve models, whose reloads `edit_loop.py` measures."""

import subprocess
import sys

MODELS = 12
MODEL = """
class Thing{n}(models.Model):
    name = models.CharField(max_length=100)
    owner = models.ForeignKey("auth.User", models.CASCADE)
    amount = models.DecimalField(max_digits=9, decimal_places=2)
    day = models.DateField()
"""
VIEWS = """
class Thing{n}Form(forms.ModelForm):
    class Meta:
        model = models.Thing{n}
        fields = ["name", "amount", "day"]

def list_{n}(request):
    if not is_staff(request.user):
        return HttpResponseForbidden("Only staff can do this.")
    rows = models.Thing{n}.objects.values("name", "amount")
    return render(request, "list.html", {{"rows": rows, "form": Thing{n}Form()}})

admin.site.register(models.Thing{n})
urlpatterns.append(path("things{n}", list_{n}))
"""
VIEWS_HEAD = """from django import forms
from django.contrib import admin
from django.http import HttpResponse, HttpResponseForbidden
from django.shortcuts import render
from django.urls import path

from . import models, revision

def is_staff(user):
    return user.is_staff

urlpatterns = [path("served", lambda request: HttpResponse(str(revision.NUMBER)))]
"""
DJANGO_EDITS = {
    "message": ("shop/views.py", "Only staff", "Only our staff"),
    "column": ("shop/views.py", 'values("name"', 'values("id", "name"'),
    "helper": ("shop/views.py", "user.is_staff", "user.is_staff and user.is_active"),
    "route": ("shop/views.py", "urlpatterns = [", 'urlpatterns = [path("added", HttpResponse), '),
    "field": (
        "shop/models.py",
        "    day =",
        "    wing = models.IntegerField(default=0)\n    day =",
    ),
}


def write_django_project(folder):
    """Write the project of `startproject`, with the application `shop`."""
    folder.mkdir()
    subprocess.run([sys.executable, "-m", "django", "startproject", "site_", folder], check=True)
    numbers = range(MODELS)
    files = {
        "__init__.py": "",
        "revision.py": "NUMBER = 10000\n",
        "models.py": "from django.db import models\n" + "".join(MODEL.format(n=n) for n in numbers),
        "views.py": VIEWS_HEAD + "".join(VIEWS.format(n=n) for n in numbers),
        "templates/list.html": "{% for row in rows %}<p>{{ row }}</p>{% endfor %}{{ form }}",
    }
    (folder / "shop/templates").mkdir(parents=True)
    for name, text in files.items():
        (folder / "shop" / name).write_text(text)
    with (folder / "site_/settings.py").open("a") as settings:
        settings.write('INSTALLED_APPS.append("shop")\n')
    with (folder / "site_/urls.py").open("a") as urls:
        urls.write("from shop.views import urlpatterns as shop\nurlpatterns += shop\n")
