-- The statements behind the logs in this directory. To record one, run them on a new server with row-based logging
-- and GTIDs, and encode the first log file with base64. contents.txt has both servers' output for contents.sql.
SET NAMES utf8mb4, sql_mode = '', time_zone = '+02:00';
CREATE DATABASE d CHARSET utf8mb4;
USE d;
CREATE TABLE typed (i MEDIUMINT, y YEAR, u BIGINT UNSIGNED, n DECIMAL(30, 10), f FLOAT, b BIT(9), t TIME(1),
  t6 TIME(6), d DATE, dt DATETIME(3), ts TIMESTAMP(2) NULL, g POINT, c CHAR(255), l VARCHAR(3) CHARSET latin1,
  x BINARY(3), e ENUM('a', 'b'), s SET('a', 'b'), j JSON);
INSERT INTO typed VALUES
  (-8388608, 0, 18446744073709551615, -12345678901234567890.5, 1.5, 257, '-00:00:00.1', '-838:59:58.000001',
   '2020-00-00', '9999-12-31 23:59:59.999', '2001-02-03 04:05:06.78', POINT(1, 2), '中 ', '€', 'a', 'b', 'a,b',
   JSON_OBJECT('a', JSON_ARRAY(-1, 70000, TRUE, NULL, 1.25, 'a long text'), 'b', DATE '2020-01-02')),
  (1, 2155, 0, 0, NULL, 0, 0, 0, 0, 0, 0, NULL, '', '', '', 'none', '', 'null');
/*!80400 SET binlog_row_value_options = PARTIAL_JSON */;
UPDATE typed SET j = JSON_REMOVE(JSON_SET(j, '$.a[5]', 'short'), '$.a[3]') WHERE i < 0;
CREATE TABLE parent (id INT PRIMARY KEY, u INT UNIQUE);
CREATE TABLE child (p INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE journal (n INT);
CREATE TRIGGER remember AFTER INSERT ON parent FOR EACH ROW INSERT INTO journal VALUES (NEW.id);
CREATE EVENT undo_it ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' COMMENT 'do' DO DELETE FROM journal;
INSERT INTO parent VALUES (1, 1), (2, 2), (3, 3);
/*!80400 SET binlog_transaction_compression = ON, gtid_next = 'AUTOMATIC:tag' */;
/*M! SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10 */;
SET binlog_row_image = MINIMAL;
BEGIN;
INSERT INTO child VALUES (1), (2), (2), (3);
UPDATE parent SET u = 0 WHERE id = 1;
UPDATE parent SET u = 1, id = 4 WHERE id = 2;
UPDATE parent SET u = 2 WHERE id = 1;
DELETE FROM parent WHERE id = 3;
DELETE FROM child WHERE p = 4 LIMIT 1;
COMMIT;
CREATE TABLE copied AS SELECT id FROM parent;
ALTER TABLE journal ADD m INT DEFAULT 7 FIRST;
/*M! SET GLOBAL log_bin_compress = OFF */;
XA START 'a'; INSERT INTO journal (n) VALUES (8); XA END 'a'; XA PREPARE 'a'; XA ROLLBACK 'a';
XA START 'b'; INSERT INTO journal (n) VALUES (9); XA END 'b'; XA PREPARE 'b'; XA COMMIT 'b';
