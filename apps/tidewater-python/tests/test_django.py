"""A Django project whose settings open the database, and which connects to its socket with PyMySQL."""

import pytest

FILES = {
    "settings.py": """
import pymysql
import tidewater_db

pymysql.install_as_MySQLdb()
socket = tidewater_db.Database("data").serve()
DATABASES = {"default": {"ENGINE": "django.db.backends.mysql", "HOST": socket, "USER": "root", "NAME": "test"}}
INSTALLED_APPS = ["django.contrib.contenttypes", "shop"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
""",
    "shop/__init__.py": "",
    "shop/models.py": """
from django.db import models

class Customer(models.Model):
    name = models.CharField(max_length=20, unique=True)

class Order(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE)
    total = models.DecimalField(max_digits=8, decimal_places=2)
    details = models.JSONField(default=dict)
""",
}

MIGRATE = """
import django
from django.core.management import call_command

django.setup()
call_command("makemigrations", "shop", verbosity=0)
call_command("migrate", verbosity=0)

from django.db import IntegrityError, transaction
from shop.models import Customer

for name, totals in {"Zoë": ["1.50", "2.25"], "Al": ["9.00"]}.items():
    customer = Customer.objects.create(name=name)
    for total in totals:
        customer.order_set.create(total=total, details={"gift": total == "2.25"})
try:
    with transaction.atomic():
        Customer.objects.filter(name="Al").delete()
        Customer.objects.create(name="zoe")
except IntegrityError as error:
    print(error.args[0])
"""

QUERY = """
import django

django.setup()

from django.db.models import Sum
from shop.models import Customer, Order

for customer in Customer.objects.annotate(spent=Sum("order__total")).order_by("name"):
    print(ascii(customer.name), customer.spent)
print(Order.objects.get(details__gift=True).total)
"""


@pytest.mark.slow
def test_django_migrates_and_finds_its_data_after_a_restart(run_python, tmp_path):
    (tmp_path / "shop").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    assert run_python(MIGRATE, DJANGO_SETTINGS_MODULE="settings") == "1062\n"
    assert run_python(QUERY, DJANGO_SETTINGS_MODULE="settings") == "'Al' 9.00\n'Zo\\xeb' 3.75\n2.25\n"
