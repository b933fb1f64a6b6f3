"""Prints the results of Django's everyday calls on the server that the variables PGHOST and PGPORT name."""

from __future__ import annotations

import os
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Callable

import django
from django.conf import settings
from django.core.management import call_command
from django.db import DatabaseError, connection, models
from django.db.models import Count, Exists, F, Max, OuterRef, Q, Sum
from django.db.models.fields.json import KT
from django.db.models.functions import JSONObject, Now, TruncDay

ZONE = "America/New_York"
DATABASE = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"], "TIME_ZONE": ZONE}
settings.configure(DATABASES={"default": DATABASE}, TIME_ZONE=ZONE, INSTALLED_APPS=[__name__])
django.setup()

AT = datetime(2024, 7, 1, 2, 30, tzinfo=UTC)
DOC = {"color": "red", "size": 5, "tags": ["a", "b"], "box": {"open": True, "label": "Top"}, "none": None}
LOOKUPS: dict[str, Any] = {
    "name__icontains": "P",
    "name__regex": "^p",
    "price__range": (1, 3),
    "at__date": date(2024, 6, 30),
    "at__hour": 22,
    "at__year": 2024,
    "at__lt": Now() - timedelta(days=1),
    "doc": {"color": "blue", "size": 12},
    "doc__color": "red",
    "doc__color__in": ["red", "green"],
    "doc__color__startswith": "b",
    "doc__color__isnull": True,
    "doc__size__gt": 6,
    "doc__none": None,
    "doc__tags__0": "a",
    "doc__tags__contains": ["b"],
    "doc__box__open": True,
    "doc__box__label__iexact": "top",
    "doc__box__has_key": "open",
    "doc__contains": {"size": 5},
    "doc__contained_by": DOC,
    "doc__has_key": "none",
    "doc__has_keys": ["color", "tags"],
    "doc__has_any_keys": ["size", "other"],
}


class Item(models.Model):
    id = models.IntegerField(primary_key=True)
    name = models.CharField(max_length=40)
    price = models.DecimalField(max_digits=8, decimal_places=2, default=0)
    at = models.DateTimeField(null=True)
    doc = models.JSONField(null=True)

    class Meta:
        db_table = "dj_item"


class Line(models.Model):
    id = models.BigIntegerField(primary_key=True)
    item = models.ForeignKey(Item, models.CASCADE, db_constraint=False)
    note = models.TextField()

    class Meta:
        db_table = "dj_line"


def show(label: str, call: Callable[[], Any]) -> None:
    try:
        result = call()
        print(label, list(result) if isinstance(result, models.QuerySet) else result)
    except DatabaseError as error:
        found = error.__cause__.diag
        fields = found.sqlstate, found.table_name, found.constraint_name, found.column_name, found.message_detail
        print(label, fields if isinstance(error, django.db.IntegrityError) else error)


def main() -> None:
    items, lines = Item.objects.order_by("id"), Line.objects.order_by("id")
    with connection.schema_editor(atomic=False) as editor:
        editor.create_model(Item)
        editor.create_model(Line)
    show("create", lambda: items.create(id=1, name="pen", price=Decimal("1.50"), at=AT, doc=DOC))
    show("save", Item(id=2, name="ink", at=AT + timedelta(days=150), doc={"color": "blue", "size": 12}).save)
    show("get_or_create", lambda: [items.get_or_create(id=3, defaults={"name": "pad"}) for _ in range(2)])
    show("duplicate", lambda: items.create(id=1, name="other"))
    show("not null", lambda: items.create(id=9, name=None))
    show("update", lambda: items.filter(id=2).update(id=2, price=F("price") + 4))
    new = [Item(id=3, name="paper", doc={}), Item(id=4, name="clip")]
    upsert: dict[str, Any] = {"update_conflicts": True, "unique_fields": ["id"], "update_fields": ["name", "doc"]}
    show("upsert", lambda: items.bulk_create(new, **upsert))
    show("ignore", lambda: items.bulk_create(new, ignore_conflicts=True))
    show("rows", items.values_list)
    for lookup in LOOKUPS.items():
        show(lookup[0], lambda test=lookup: (list(items.filter(test)), list(items.exclude(test))))
    show("parts", lambda: items.values_list("doc__size", "doc__tags", KT("doc__box__label"), JSONObject(n="name")))
    show("order", lambda: items.order_by("-doc__size", "id"))
    show("days", lambda: items.values(day=TruncDay("at")).annotate(Sum("price")).order_by("day"))
    show("now", lambda: (items.filter(id=4).update(at=Now()), list(items.filter(at__gt=Now() - timedelta(hours=1)))))

    many = [Line(id=n, item_id=n % 3 + 1, note=f"the note of line {n}") for n in range(5000)]
    show("bulk_create", lambda: len(lines.bulk_create(many)))
    for line in many:
        line.note = f"changed {line.id}"
    show("bulk_update", lambda: lines.bulk_update(many[:1000], ["note", "item"]))
    show("in_bulk", lambda: len(lines.in_bulk(range(2500, 12500))))
    show("aggregate", lambda: lines.aggregate(Max("note"), n=Count("id", filter=Q(note__startswith="changed"))))
    show("join", lambda: [(line.note, line.item.name) for line in lines.select_related("item")[998:1002]])
    show("counts", lambda: [(item.id, item.n) for item in items.annotate(n=Count("line"))])
    show("exists", lambda: items.filter(~Exists(lines.filter(item=OuterRef("id")))))
    show("iterator", lambda: sum(line.id for line in lines.iterator()))
    show("delete", items.filter(name="ink").delete)
    show("inspectdb", lambda: call_command("inspectdb", "dj_item", "dj_line"))


if __name__ == "__main__":
    main()
