CREATE DATABASE other COLLATE utf8mb4_general_ci;
CREATE TABLE other.vectors (id INT PRIMARY KEY, v VECTOR(2));
INSERT INTO other.vectors VALUES (1, '[0,0]');
UPDATE other.vectors SET v = '[1,2.5]';
CREATE DATABASE chain COLLATE utf8mb4_general_ci;
USE chain;

-- Imports, and values that are stored apart from their rows.
CREATE TABLE imported (id INT PRIMARY KEY, t LONGTEXT, n INT, KEY (n));
IMPORT INTO imported (id, t) FROM '$file';
UPDATE imported SET t = CONCAT(t, 'y') WHERE id > 45;
UPDATE imported SET n = id;
DELETE FROM imported WHERE id = 48;

XA START 'kept';
UPDATE imported SET n = -1 WHERE id = 49;
XA END 'kept';
XA PREPARE 'kept';
XA COMMIT 'kept';
XA START 'undone';
DELETE FROM imported;
XA END 'undone';
XA PREPARE 'undone';
XA ROLLBACK 'undone';

-- The generated names of constraints follow their table, but not on every server.
CREATE TABLE parent (id INT PRIMARY KEY);
CREATE TABLE named (a INT CHECK (a > 0), b INT, c CHAR(9), CHECK (a < b), CHECK (c <> '*/'),
  FOREIGN KEY (b) REFERENCES parent (id));
RENAME TABLE named TO interim;
ALTER TABLE interim RENAME TO renamed;
ALTER TABLE renamed DROP CHECK renamed_chk_1;
ALTER TABLE renamed DROP CHECK renamed_chk_2, DROP CHECK renamed_chk_3;
ALTER TABLE renamed DROP FOREIGN KEY renamed_ibfk_1;
ALTER TABLE renamed DROP b;
INSERT INTO renamed VALUES (-1, '*/');
ALTER TABLE renamed ADD CONSTRAINT small CHECK (a < 9);
ALTER TABLE renamed ALTER CHECK small NOT ENFORCED;
INSERT INTO renamed VALUES (10, '');
ALTER TABLE renamed ADD CONSTRAINT tiny CHECK (a < 3) NOT ENFORCED;
ALTER TABLE renamed DROP CHECK small;

CREATE TABLE parted (id INT PRIMARY KEY, e ENUM('a', 'é') CHARSET latin1, s SET('x', 'y'))
  PARTITION BY RANGE (id) (PARTITION low VALUES LESS THAN (5));
ALTER TABLE parted ADD PARTITION (PARTITION high VALUES LESS THAN (9));
INSERT INTO parted VALUES (1, 'é', 'x,y'), (2, 'a', ''), (8, NULL, 'y');
ALTER TABLE parted TRUNCATE PARTITION high;
ALTER TABLE parted PARTITION BY HASH (id) PARTITIONS 2;
ALTER TABLE parted ADD UNIQUE (e) GLOBAL;
ALTER TABLE parted DROP INDEX e;
ALTER TABLE parted REMOVE PARTITIONING;
UPDATE parted SET s = 'x';

CREATE TABLE altered AS SELECT id AS n FROM parted;
ALTER TABLE altered ADD id INT AUTO_INCREMENT PRIMARY KEY;
ALTER TABLE altered ADD at DATETIME DEFAULT NOW() FIRST, MODIFY n VARCHAR(9);
ALTER TABLE altered ADD twice INT AS (n * 2) STORED;
ALTER TABLE altered ADD KEY first (n);
ALTER TABLE altered RENAME INDEX first TO second;
ALTER TABLE altered ALTER INDEX second INVISIBLE;
ALTER TABLE altered DROP PRIMARY KEY, ADD PRIMARY KEY (id, n);
CREATE VIEW total AS SELECT SUM(n) FROM altered;
CREATE TRIGGER remember AFTER INSERT ON altered FOR EACH ROW INSERT INTO parent VALUES (NEW.n);
INSERT INTO altered (n) VALUES (7);
DROP TABLE parted;
FLASHBACK TABLE parted;
