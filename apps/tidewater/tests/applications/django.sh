# Django's own tests of its ORM and its migrations, from its source package. DJANGO_TESTS names other modules.
install() {
    pip_install 'django==5.2.*' pymysql
    pip_source django
    cat > source/tests/on_tidewater.py <<PY
import pymysql
pymysql.install_as_MySQLdb()
server = {"ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": $PORT, "USER": "root"}
DATABASES = {own: server | {"NAME": own, "TEST": {"COLLATION": "utf8mb4_0900_ai_ci"}} for own in ["default", "other"]}
SECRET_KEY, USE_TZ, DEFAULT_AUTO_FIELD = "secret", False, "django.db.models.AutoField"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]

from django.db.backends.mysql.features import DatabaseFeatures
DatabaseFeatures.django_test_expected_failures = {
    # There is no character set utf16, and no engine MyISAM.
    *(f"db_functions.text.test_chr.ChrTests.test_{name}" for name in ["annotate", "basic", "non_ascii", "transform"]),
    "backends.mysql.test_introspection.StorageEngineTests.test_get_storage_engine",
    # For the version that the server tells, Django writes defaults of TEXT without parentheses.
    "schema.tests.SchemaTests.test_add_text_field_with_db_default",
    "schema.tests.SchemaTests.test_db_default_equivalent_sql_noop",
    "schema.tests.SchemaTests.test_db_default_output_field_resolving",
    # PyMySQL quotes otherwise than mysqlclient.
    "backends.mysql.test_schema.SchemaEditorTests.test_quote_value",
}
PY
}

run() { python source/tests/runtests.py --settings on_tidewater --parallel 1 --noinput --keepdb "$@"; }

work() {
    run ${DJANGO_TESTS:-aggregation aggregation_regress annotations backends basic bulk_create constraints \
        db_functions delete expressions expressions_case expressions_window indexes inspectdb introspection lookup \
        many_to_many migrations model_fields ordering prefetch_related queries schema select_for_update transactions \
        update}
}

verify() { run basic; }
