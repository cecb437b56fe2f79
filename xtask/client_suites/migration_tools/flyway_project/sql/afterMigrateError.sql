-- Flyway records a failed migration, because it assumes that MySQL has kept a part of it.
DELETE FROM flyway_schema_history WHERE NOT success;
