"""The same routes with Django and its ORM: `peer_django.py URL PORT`.

It is careful ORM code: relations are loaded eagerly, and no page has a query per row.
"""

import json
import os
import sys
from pathlib import Path

import jwt
from django.db import connection, models, transaction
from django.db.models import DO_NOTHING, Exists, Func, OuterRef, Subquery
from django.http import JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from django_server import Server, configure

SECRET = os.environ["CONDUIT_SECRET"]
configure(sys.argv[1])


def reference(model, column):
    return models.ForeignKey(model, DO_NOTHING, db_column=column, related_name="+")


def next_id():
    """Draw from the sequence that articles and comments share. Django has no call for that."""
    with connection.cursor() as cursor:
        return cursor.execute("select nextval('ids')").fetchone()[0]


class User(models.Model):
    username = models.TextField()
    email = models.TextField()
    bio = models.TextField(null=True)
    image = models.TextField(null=True)

    class Meta:
        app_label, db_table = "conduit", "users"


class Follow(models.Model):
    pk = models.CompositePrimaryKey("fan", "author")
    fan = reference(User, "fan")
    author = reference(User, "author")

    class Meta:
        app_label, db_table = "conduit", "follows"


class Article(models.Model):
    slug = models.TextField()
    author = reference(User, "author")
    title = models.TextField()
    description = models.TextField()
    body = models.TextField()
    created = models.DateTimeField(auto_now_add=True)

    class Meta:
        app_label, db_table = "conduit", "articles"


class Favorite(models.Model):
    pk = models.CompositePrimaryKey("article", "fan")
    article = reference(Article, "article")
    fan = reference(User, "fan")

    class Meta:
        app_label, db_table = "conduit", "favorites"


class Tag(models.Model):
    name = models.TextField(primary_key=True)

    class Meta:
        app_label, db_table = "conduit", "tags"


class Tagging(models.Model):
    pk = models.CompositePrimaryKey("tag", "article")
    tag = models.TextField()
    article = reference(Article, "article")

    class Meta:
        app_label, db_table = "conduit", "taggings"


class Comment(models.Model):
    article = reference(Article, "article")
    author = reference(User, "author")
    body = models.TextField()
    created = models.DateTimeField(auto_now_add=True)

    class Meta:
        app_label, db_table = "conduit", "comments"


def viewer(request):
    header = request.headers.get("authorization")
    return int(jwt.decode(header[6:], SECRET, ["HS256"])["sub"]) if header else -1


def follows(me, author):
    return Exists(Follow.objects.filter(fan=me, author=OuterRef(author)))


def profile_of(user, following):
    return {"username": user.username, "bio": user.bio, "image": user.image, "following": following}


def signed(row):
    author = profile_of(row.author, row.following)
    return {"author": author, "createdAt": row.created, "updatedAt": row.created}


def previews(me, articles):
    """Return some articles as a list shows them, each with its row."""
    favorites = Favorite.objects.filter(article=OuterRef("id"))
    count = favorites.annotate(count=Func("fan", function="count")).values("count")
    rows = articles.select_related("author").annotate(
        following=follows(me, "author"),
        favorited=Exists(favorites.filter(fan=me)),
        favorites=Subquery(count, output_field=models.IntegerField()),
    )
    tags = {row.id: [] for row in rows}
    for tagging in Tagging.objects.filter(article__in=[*tags]).order_by("tag"):
        tags[tagging.article_id].append(tagging.tag)
    for row in rows:
        text = {"slug": row.slug, "title": row.title, "description": row.description}
        likes = {"favorited": row.favorited, "favoritesCount": row.favorites}
        yield signed(row) | text | likes | {"tagList": tags[row.id]}, row


def page(request, articles):
    offset = int(request.GET.get("offset", 0))
    rows = previews(viewer(request), articles.order_by("-id")[offset : offset + 20])
    shown = [preview for preview, _ in rows]
    return JsonResponse({"articles": shown, "articlesCount": articles.count()})


def search(request):
    if request.method == "POST":
        return publish(request)
    articles = Article.objects.all()
    if tag := request.GET.get("tag"):
        articles = articles.filter(id__in=Tagging.objects.filter(tag=tag).values("article"))
    if author := request.GET.get("author"):
        articles = articles.filter(author__username=author)
    if fan := request.GET.get("favorited"):
        liked = Favorite.objects.filter(fan__username=fan).values("article")
        articles = articles.filter(id__in=liked)
    return page(request, articles)


def feed(request):
    authors = Follow.objects.filter(fan=viewer(request)).values("author")
    return page(request, Article.objects.filter(author__in=authors))


def article(request, slug, status=200):
    ((preview, row),) = previews(viewer(request), Article.objects.filter(slug=slug))
    return JsonResponse({"article": preview | {"body": row.body}}, status=status)


def publish(request):
    draft = json.loads(request.body)["article"]
    tags, id = draft.pop("tagList"), next_id()
    slug = f"{draft['title'].lower()}-{id}"
    with transaction.atomic():
        Article.objects.create(id=id, slug=slug, author_id=viewer(request), **draft)
        Tagging.objects.bulk_create(Tagging(tag=tag, article_id=id) for tag in tags)
    return article(request, slug, 201)


def favorite(request, slug):
    target = get_object_or_404(Article.objects.only("id"), slug=slug)
    row = Favorite(article=target, fan_id=viewer(request))
    Favorite.objects.bulk_create([row], ignore_conflicts=True)
    return article(request, slug)


def comment_view(row):
    return signed(row) | {"id": row.id, "body": row.body}


def comments(request, slug):
    me = viewer(request)
    if request.method == "POST":
        target = get_object_or_404(Article.objects.only("id"), slug=slug)
        body = json.loads(request.body)["comment"]["body"]
        row = Comment.objects.create(id=next_id(), article=target, author_id=me, body=body)
        row.following = False
        return JsonResponse({"comment": comment_view(row)}, status=201)
    rows = Comment.objects.filter(article__slug=slug).select_related("author").order_by("id")
    rows = rows.annotate(following=follows(me, "author"))
    return JsonResponse({"comments": list(map(comment_view, rows))})


def tags(_request):
    used = Tag.objects.filter(Exists(Tagging.objects.filter(tag=OuterRef("name"))))
    return JsonResponse({"tags": list(used.order_by("name").values_list("name", flat=True))})


def profile(request, name):
    users = User.objects.annotate(following=follows(viewer(request), "id"))
    user = get_object_or_404(users, username=name)
    return JsonResponse({"profile": profile_of(user, user.following)})


def follow(request, name):
    author = get_object_or_404(User, username=name)
    row = Follow(fan_id=viewer(request), author=author)
    Follow.objects.bulk_create([row], ignore_conflicts=True)
    return JsonResponse({"profile": profile_of(author, True)})


def current_user(request):
    me = viewer(request)
    fields = User.objects.values("username", "email", "bio", "image").get(id=me)
    return JsonResponse({"user": fields | {"token": jwt.encode({"sub": str(me)}, SECRET)}})


urlpatterns = [
    path("__soma/ready", lambda _request: JsonResponse({"ready": True})),
    path("api/articles", search),
    path("api/articles/feed", feed),
    path("api/articles/<slug>", article),
    path("api/articles/<slug>/comments", comments),
    path("api/articles/<slug>/favorite", favorite),
    path("api/tags", tags),
    path("api/profiles/<name>", profile),
    path("api/profiles/<name>/follow", follow),
    path("api/user", current_user),
]

if __name__ == "__main__":
    Server(sys.argv[2]).run()
