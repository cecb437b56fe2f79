-- The statements behind mariadb-types.base64. To record it, run them on MariaDB with row-based logging between two
-- FLUSH LOGS, and encode that file without its final rotate event. mariadb-types.txt has the output of the SELECT.
SET NAMES utf8mb4, binlog_annotate_row_events = OFF;
CREATE DATABASE d CHARSET utf8mb4;
USE d;
CREATE TABLE t (u UUID, i INET6, f INET4, j JSON, c VARCHAR(300) COMPRESSED, b BLOB COMPRESSED DEFAULT 'x',
  s TEXT UNIQUE, n VARCHAR(3) COLLATE utf8mb4_general_nopad_ci);
INSERT INTO t VALUES
  ('00112233-4455-1677-8899-AABBCCDD0000', '1:0:2:3:4:5:6:7', '1.0.0.0', '{"b": 1.10,"a":1, "a":2}', REPEAT('é', 300),
   REPEAT('ab', 500), 'a', 'a '),
  ('00000000-0000-0000-0000-000000000000', '::FFFF:1.2.3.4', '0.0.0.0', NULL, '', 'short', 'b', '');
INSERT INTO t (i) VALUES ('::'), ('::1'), ('::1.2.3.4'), ('1::'), ('0:0:1:0:0:1:0:0'), ('1:0:0:1:0:0:0:1'),
  ('A:b:c:d:e:f:10:11');
SET GLOBAL binlog_row_metadata = FULL;
SET column_compression_zlib_wrap = ON;
UPDATE t SET u = 'ffffffff-0000-4000-8000-00000000000a', c = REPEAT('z', 200), s = 'c' WHERE s = 'b';
DELETE FROM t WHERE i = '::1';
SET GLOBAL binlog_row_metadata = DEFAULT;
SELECT CONCAT_WS('|', i, u, f, j, CRC32(c), CRC32(b), s, HEX(n)) AS line FROM d.t ORDER BY BINARY line;
