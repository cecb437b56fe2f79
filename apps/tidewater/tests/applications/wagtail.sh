# Wagtail, on Django: some 180 migrations, a page, full-text search.
export PYTHONPATH=$PWD DJANGO_SETTINGS_MODULE=here

install() { pip_install 'wagtail==6.3.*' 'django==5.1.*' pymysql; }

work() {
    DJANGO_SETTINGS_MODULE= wagtail start harbor .
    cat > here.py <<PY
from harbor.settings.dev import *
import pymysql
pymysql.install_as_MySQLdb()
DATABASES["default"] = dict(ENGINE="django.db.backends.mysql", NAME="app", USER="app", PASSWORD="secret",
                            HOST="127.0.0.1", PORT=$PORT)
PY
    python manage.py migrate
    python manage.py shell -c "from home.models import HomePage
HomePage.objects.get().add_child(instance=HomePage(title='Spring tides', slug='tides')).save_revision().publish()"
    python manage.py update_index
}

verify() {
    python manage.py shell -c "from django.test import Client
from django.contrib.auth.models import User
client = Client()
assert b'Spring tides' in client.get('/search/?query=spring').content
client.force_login(User.objects.create_superuser('editor'))
for page in ['', 'pages/3/', 'pages/4/history/', 'reports/aging-pages/', 'reports/page-types-usage/']:
    assert client.get('/admin/' + page).status_code == 200, page"
}
