# Django's own tests of its ORM and its migrations, from its source package. DJANGO_TESTS names other modules.
install() {
    conda_install python=3.13 pip
    pip install --quiet --no-compile 'django==6.1.*' pymysql
    pip_source django
    cat > source/tests/on_tidewater.py <<PY
import pymysql
pymysql.install_as_MySQLdb()
server = {"ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": $PORT, "USER": "root"}
DATABASES = {own: server | {"NAME": own, "TEST": {"COLLATION": "utf8mb4_0900_ai_ci"}} for own in ["default", "other"]}
SECRET_KEY, USE_TZ = "secret", False
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]

from django.db.backends.mysql.features import DatabaseFeatures
DatabaseFeatures.django_test_expected_failures = {
    # There is no engine MyISAM.
    "backends.mysql.test_introspection.StorageEngineTests.test_get_storage_engine",
    # It starts a process that knows nothing of PyMySQL.
    "migrations.test_loader.LoaderTests.test_loading_order_does_not_create_circular_dependency",
    # PyMySQL quotes otherwise than mysqlclient.
    "backends.mysql.test_schema.SchemaEditorTests.test_quote_value",
}
PY
}

run() { python source/tests/runtests.py --settings on_tidewater --parallel 1 --noinput --keepdb "$@"; }

work() {
    run ${DJANGO_TESTS:-aggregation aggregation_regress annotations backends basic bulk_create composite_pk \
        constraints custom_columns custom_lookups custom_pk datatypes dates datetimes db_functions db_utils dbshell \
        defer delete delete_regress distinct_on_fields expressions expressions_case expressions_window extra_regress \
        field_defaults filtered_relation fixtures fixtures_regress force_insert_update foreign_object \
        generic_relations get_or_create indexes inspectdb introspection lookup many_to_many many_to_one max_lengths \
        migrations model_fields model_inheritance model_regress multiple_database null_queries or_lookups ordering \
        prefetch_related queries raw_query reserved_names schema select_for_update select_related string_lookup \
        timezones transaction_hooks transactions update}
}

verify() { run basic; }
