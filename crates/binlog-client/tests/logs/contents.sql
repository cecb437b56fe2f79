SELECT CONCAT_WS('|', i, y + 0, u, n, f, b + 0, t, t6, d, dt, UNIX_TIMESTAMP(ts), ST_AsText(g),
  c, HEX(l), HEX(x), e, s, j)
FROM d.typed ORDER BY i;
SELECT GROUP_CONCAT(id, ':', u ORDER BY id) FROM d.parent;
SELECT GROUP_CONCAT(p ORDER BY p) FROM d.child;
SELECT GROUP_CONCAT(id ORDER BY id) FROM d.copied;
SELECT GROUP_CONCAT(m, ':', n ORDER BY n) FROM d.journal
