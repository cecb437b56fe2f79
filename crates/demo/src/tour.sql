-- A table that is scanned repeatedly gets a columnar replica. After a minute, this shows the decision.
SELECT table_name, action, reason FROM information_schema.auto_columnar_decisions;

-- A materialized view keeps itself current, and answers matching queries.
CREATE MATERIALIZED VIEW sales AS SELECT status, COUNT(*) AS n, SUM(total) AS revenue FROM orders GROUP BY status;
EXPLAIN SELECT SUM(total) FROM orders WHERE status = 'shipped';

-- A branch is a writable copy that stores only its changes.
CREATE DATABASE trial CLONE shop;
DELETE FROM trial.orders WHERE id <= 10;
DIFF DATABASE trial;

-- A migration commits or rolls back as a whole.
SET tidewater_transactional_ddl = ON;
BEGIN;
ALTER TABLE trial.customers DROP COLUMN points;
DROP TABLE trial.products;
ROLLBACK;
SELECT COUNT(*) FROM trial.products;
