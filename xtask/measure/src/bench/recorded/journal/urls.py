from django.contrib import admin
from django.db.models import Count, Q, QuerySet
from django.urls import path
from django.views.generic import DetailView, ListView

from .models import Article, Category

PUBLIC = Article.objects.filter(is_public=True).select_related("author", "category").order_by("-published")


class Articles(ListView):
    paginate_by = 10

    def get_queryset(self) -> QuerySet:
        found = PUBLIC.filter(**self.kwargs).prefetch_related("tags")
        word = self.request.GET.get("q")
        return found.filter(Q(name__icontains=word) | Q(body__icontains=word)) if word else found

    def categories(self) -> QuerySet:
        return Category.objects.annotate(articles=Count("article")).order_by("name")


class Detail(DetailView):
    queryset = PUBLIC

    def comments(self) -> QuerySet:
        return self.object.comment_set.select_related("author").order_by("created")

    def related(self) -> QuerySet:
        similar = Article.objects.filter(tags__in=self.object.tags.all()).exclude(pk=self.object.pk)
        return similar.only("name", "published").distinct().order_by("-published")[:5]


admin.site.register(
    Article,
    list_display=["name", "author", "category", "published"],
    list_filter=["is_public", "category"],
    search_fields=["name"],
    date_hierarchy="published",
    ordering=["-published"],
)
urlpatterns = [
    path("", Articles.as_view()),
    path("category/<category__slug>/", Articles.as_view()),
    path("tag/<tags__slug>/", Articles.as_view()),
    path("article/<slug>/", Detail.as_view()),
    path("admin/", admin.site.urls),
]
