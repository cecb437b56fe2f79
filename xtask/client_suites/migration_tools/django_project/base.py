"""MySQL's backend, for a server that can roll back DDL."""

from django.db.backends.mysql import base, features


class DatabaseFeatures(features.DatabaseFeatures):
    can_rollback_ddl = True


class DatabaseWrapper(base.DatabaseWrapper):
    features_class = DatabaseFeatures
