from os import environ

import pymysql

pymysql.install_as_MySQLdb()

INSTALLED_APPS = ["django_project"]
DATABASES = {
    "default": {
        "ENGINE": "django_project",
        "HOST": environ["DB_HOST"],
        "PORT": environ["DB_PORT"],
        "NAME": environ["DB_NAME"],
        "USER": "root",
        "OPTIONS": {"init_command": f"SET tidewater_transactional_ddl = {environ['DB_TRANSACTIONAL']}"},
    }
}
