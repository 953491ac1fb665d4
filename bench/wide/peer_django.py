"""The service of `main.cell` with Django's ORM: `peer_django.py URL FOLDER PORT`."""

import csv
import io
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from django_server import Server, configure

configure(
    sys.argv[1],
    DATA_UPLOAD_MAX_MEMORY_SIZE=None,
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
)

# Django must be configured before these imports.
from django.db import models, transaction  # noqa: E402
from django.forms import modelform_factory  # noqa: E402
from django.http import FileResponse, HttpResponse, JsonResponse, StreamingHttpResponse  # noqa: E402
from django.template import Context, Engine  # noqa: E402
from django.urls import path  # noqa: E402

FILES = Path(sys.argv[2])
WORKER = ThreadPoolExecutor(1)  # one thread, so that it keeps its connection
PAGE = Engine().from_string("""<table>{% for o in rows %}<tr>
<td><a href="/orders/{{o.id}}">{{o.id}}</a></td><td>{{o.status}}</td>
<td>{{o.total|floatformat:"2g"}}</td><td>{{o.day|date:"d M Y"}}</td><td>{{o.note}}</td>
</tr>{% endfor %}</table>""")
FILTERS = {"status": "status", "region": "region", "since": "day__gte"}


def table(name):
    """Return the options of a model for a table of `schema.sql`."""
    return type("Meta", (), {"app_label": "wide", "db_table": name})


class Order(models.Model):
    customer = models.BigIntegerField()
    status = models.CharField(max_length=20)
    region = models.CharField(max_length=20)
    total = models.DecimalField(max_digits=12, decimal_places=2)
    day = models.DateField()
    note = models.CharField(max_length=200)
    Meta = table("orders")


class Contact(models.Model):
    email = models.TextField(unique=True)
    name = models.TextField()
    Meta = table("contacts")


class Project(models.Model):
    name = models.TextField()
    Meta = table("projects")


class Task(models.Model):
    project = models.ForeignKey(Project, models.DO_NOTHING, db_column="project")  # SQL cascades
    title = models.TextField()
    Meta = table("tasks")


class Job(models.Model):
    kind = models.TextField()
    stage = models.IntegerField(default=0)
    Meta = table("jobs")


class Done(models.Model):
    kind = models.TextField()
    stage = models.IntegerField()
    Meta = table("done")


OrderForm = modelform_factory(Order, exclude=["id"])


def result(value):
    return JsonResponse({"result": value})


def listed(rows):
    return JsonResponse(list(rows), safe=False)


def size(request):
    return int(request.GET["n"])


def orders(request):
    if request.method == "GET":
        return listed(Order.objects.order_by("id").values()[: size(request)])
    new = [OrderForm(draft).save(commit=False) for draft in json.loads(request.body)]
    return result(len(Order.objects.bulk_create(new)))


def download_csv(request):
    def chunks():
        yield "id,customer,status,region,total,day,note\r\n"
        rows = Order.objects.filter(id__lte=size(request)).order_by("id").values_list().iterator()
        while page := list(islice(rows, 2000)):
            csv.writer(out := io.StringIO()).writerows(page)
            yield out.getvalue()

    return StreamingHttpResponse(chunks(), content_type="text/csv")


def html(request):
    rows = Order.objects.order_by("id")[: size(request)]
    return HttpResponse(PAGE.render(Context({"rows": rows})))


def report(_request):
    groups = Order.objects.values("status", "region")
    return listed(groups.annotate(count=models.Count("*"), total_sum=models.Sum("total")))


def matching(request):
    given = {test: request.GET[name] for name, test in FILTERS.items() if name in request.GET}
    return Order.objects.filter(**given)


def first_page(request):
    return list(matching(request).order_by(f"-{request.GET['sort']}", "id").values()[:25])


def paged(request):
    return JsonResponse({"items": first_page(request), "total": matching(request).count()})


def annotate(request):
    return result(Order.objects.filter(id__lte=size(request)).update(note=request.GET["note"]))


@transaction.atomic
def upsert(request):
    contacts = json.loads(request.body)
    for contact in contacts:
        Contact.objects.update_or_create(email=contact["email"], defaults={"name": contact["name"]})
    return result(len(contacts))


@transaction.atomic
def create_project(request):
    project = Project.objects.create(name="p")
    Task.objects.bulk_create(Task(project=project, title=f"task {n}") for n in range(size(request)))
    return result(project.id)


def delete_project(_request, number):
    Project.objects.filter(id=number).delete()
    return result(number)


def upload(request):
    number = len(list(FILES.iterdir()))
    with (FILES / str(number)).open("wb") as out:
        out.writelines(request.FILES["file"].chunks())
        os.fsync(out.fileno())
    return result(number)


def download(_request, number):
    return FileResponse((FILES / str(number)).open("rb"))


@transaction.atomic
def run_stage(stages):
    """Run one job, or one stage of a workflow. Return whether there was any."""
    job = Job.objects.select_for_update(skip_locked=True).order_by("id").first()
    if job is None:
        return False
    job.stage += 1
    Done(id=job.id, kind=job.kind, stage=job.stage).save(force_insert=job.stage == 1)
    if job.stage == stages:
        job.delete()
    else:
        job.save()
    return True


def work(stages):
    while run_stage(stages):
        pass


def enqueue(request, kind, stages):
    Job.objects.bulk_create(Job(kind=kind) for _ in range(size(request)))
    WORKER.submit(work, stages)
    return result(size(request))


def finished(_request, kind, stages):
    return result(Done.objects.filter(kind=kind, stage=stages).count())


JOB, FLOW = {"kind": "job", "stages": 1}, {"kind": "flow", "stages": 3}
urlpatterns = [
    path("__soma/ready", lambda _request: result(1)),
    path("orders", orders),
    path("csv", download_csv),
    path("html", html),
    path("report", report),
    path("count", lambda request: result(matching(request).count())),
    path("search", lambda request: listed(first_page(request))),
    path("paged", paged),
    path("annotate", annotate),
    path("contacts", upsert),
    path("projects", create_project),
    path("projects/<int:number>", delete_project),
    path("files", upload),
    path("files/<int:number>", download),
    path("jobs", enqueue, JOB),
    path("flows", enqueue, FLOW),
    path("done", finished, JOB),
    path("ended", finished, FLOW),
]

if __name__ == "__main__":
    Server(int(sys.argv[3])).run()
