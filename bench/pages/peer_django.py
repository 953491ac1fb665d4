"""The list and the report of parts as `ListView`s of Django: `peer_django.py URL PORT`.

It has Django's usual middleware, sessions in the database and cached templates. Like Soma's page,
it searches the beginnings of words with an index. Its paginator counts the matches.
"""

import csv
import json
import re
import secrets
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from django_server import Server, configure

configure(
    sys.argv[1],
    SECRET_KEY=secrets.token_hex(),
    INSTALLED_APPS=[f"django.contrib.{app}" for app in ("contenttypes", "auth", "sessions")],
    MIDDLEWARE=[
        "django.middleware.security.SecurityMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.middleware.clickjacking.XFrameOptionsMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "DIRS": [Path(__file__).resolve().parent],
        }
    ],
)

# Django must be configured before these imports.
from django.contrib import auth  # noqa: E402
from django.contrib.auth.decorators import login_required  # noqa: E402
from django.contrib.auth.mixins import LoginRequiredMixin  # noqa: E402
from django.contrib.auth.models import User  # noqa: E402
from django.contrib.postgres.indexes import GinIndex  # noqa: E402
from django.contrib.postgres.search import SearchQuery, SearchVector  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.db import connection, models  # noqa: E402
from django.db.models import Q, Sum  # noqa: E402
from django.http import HttpResponse, JsonResponse  # noqa: E402
from django.shortcuts import get_object_or_404  # noqa: E402
from django.urls import path  # noqa: E402
from django.views.decorators.csrf import csrf_exempt  # noqa: E402
from django.views.generic import DeleteView, ListView, UpdateView  # noqa: E402

WORDS = SearchVector("sku", "name", config="simple")
NAME_WORDS = SearchVector("name", config="simple")


class Org(models.Model):
    name = models.TextField()
    members = models.ManyToManyField(User)

    class Meta:
        app_label = "stock"


class Supplier(models.Model):
    org = models.ForeignKey(Org, models.CASCADE)
    name = models.TextField()

    class Meta:
        app_label = "stock"
        indexes = (
            models.Index(fields=["org", "name"]),
            GinIndex(NAME_WORDS, name="supplier_words", fastupdate=False),
        )


class Part(models.Model):
    org = models.ForeignKey(Org, models.CASCADE)
    supplier = models.ForeignKey(Supplier, models.PROTECT)
    sku = models.CharField(max_length=40)
    name = models.CharField(max_length=200)
    tracking = models.TextField(choices={"none": "Untracked", "lot": "Lot", "serial": "Serial"})
    price = models.DecimalField(max_digits=10, decimal_places=2)
    stock = models.IntegerField()

    class Meta:
        app_label = "stock"
        indexes = (
            models.Index(fields=["org", "sku"]),
            models.Index(fields=["org", "price"]),
            GinIndex(WORDS, name="part_words", fastupdate=False),
        )


class Catalogue(LoginRequiredMixin, ListView):
    template_name = "parts.html"
    paginate_by = 25

    def get_queryset(self):
        self.org = get_object_or_404(Org, id=self.kwargs["org"], members=self.request.user)
        parts = Part.objects.filter(org=self.org).order_by("sku")
        if words := re.findall(r"\w+", self.request.GET.get("q", "")):
            query = SearchQuery(" & ".join(words) + ":*", config="simple", search_type="raw")
            parts = parts.alias(words=WORDS).filter(words=query)
        return parts

    def get_context_data(self):
        return super().get_context_data(org=self.org, q=self.request.GET.get("q", ""))


class Report(Catalogue):
    """Its search is that of Django's admin with `search_fields = ["name", "supplier__name"]`."""

    template_name = "report.html"

    def get_queryset(self):
        self.org = get_object_or_404(Org, id=self.kwargs["org"], members=self.request.user)
        parts, given = Part.objects.filter(org=self.org).order_by("sku"), self.request.GET
        for word in given.get("q", "").split():
            parts = parts.filter(Q(name__icontains=word) | Q(supplier__name__icontains=word))
        if "price_from" in given:
            parts = parts.filter(price__range=(given["price_from"], given["price_to"]))
        return parts.select_related("supplier")

    def get_context_data(self):
        totals = self.object_list.aggregate(price=Sum("price"), stock=Sum("stock"))
        return super().get_context_data() | {"totals": totals}


class Export(Report):
    def get(self, _request, **_):
        response = HttpResponse(content_type="text/csv")
        writer = csv.writer(response)
        writer.writerow(["SKU", "Name", "Supplier", "Tracking", "Price", "Stock"])
        for part in self.get_queryset().iterator():
            tracking = part.get_tracking_display()
            writer.writerow(
                [part.sku, part.name, part.supplier.name, tracking, part.price, part.stock]
            )
        return response


@login_required
def lookup(request, org):
    org = get_object_or_404(Org, id=org, members=request.user)
    query = SearchQuery(request.GET["q"] + ":*", config="simple", search_type="raw")
    found = Supplier.objects.alias(words=NAME_WORDS).filter(org=org, words=query).order_by("name")
    return JsonResponse([{"value": str(x.id), "label": x.name} for x in found[:21]], safe=False)


@csrf_exempt
def login(request):
    auth.login(request, User.objects.get(username=json.loads(request.body)["user"]))
    return JsonResponse({})


@csrf_exempt
def load(request):
    given = json.loads(request.body)
    org, _ = Org.objects.get_or_create(**given["org"])
    org.members.add(User.objects.get_or_create(username=given["user"])[0])
    Supplier.objects.bulk_create(Supplier(**row | {"org": org}) for row in given["makers"])
    rows = [row | {"org": org, "supplier": Supplier(id=row["supplier"])} for row in given["rows"]]
    Part.objects.bulk_create(Part(**row) for row in rows)
    return JsonResponse({})


# The list only links to the last two.
urlpatterns = [
    path("__soma/ready", lambda _request: JsonResponse({"ready": True})),
    path("api/login", login),
    path("api/load", load),
    path("orgs/<int:org>/report", Report.as_view()),
    path("orgs/<int:org>/report/-/export.csv", Export.as_view()),
    path("orgs/<int:org>/report/-/order", lookup),
    path("orgs/<int:org>/parts", Catalogue.as_view(), name="parts"),
    path("orgs/<int:org>/parts/<int:pk>/edit", UpdateView.as_view(), name="edit"),
    path("orgs/<int:org>/parts/<int:pk>/delete", DeleteView.as_view(), name="delete"),
]

if __name__ == "__main__":
    call_command("migrate", verbosity=0)
    with connection.schema_editor() as editor:
        editor.create_model(Org)
        editor.create_model(Supplier)
        editor.create_model(Part)
    connection.close()
    Server(sys.argv[2]).run()
