-- 1
SELECT COUNT(*) FROM hits;
-- 2
SELECT COUNT(*) FROM hits WHERE campaign_id <> 0;
-- 3
SELECT SUM(campaign_id), COUNT(revenue), AVG(region_id), SUM(load_ms) FROM hits;
-- 4
SELECT AVG(user_id) FROM hits;
-- 5
SELECT COUNT(DISTINCT user_id) FROM hits;
-- 6
SELECT COUNT(DISTINCT search_phrase) FROM hits;
-- 7
SELECT MIN(event_time), MAX(event_time), MAX(load_ms) FROM hits;
-- 8
SELECT campaign_id, COUNT(*) AS c, SUM(revenue) FROM hits WHERE campaign_id <> 0 GROUP BY 1 ORDER BY c DESC, 1;
-- 9
SELECT region_id, COUNT(DISTINCT user_id) AS c FROM hits GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 10
SELECT region_id, SUM(revenue), COUNT(*) AS c, AVG(load_ms), COUNT(DISTINCT user_id) FROM hits
GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 11
SELECT phone_model, COUNT(DISTINCT user_id) AS c FROM hits WHERE phone_model <> ''
GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 12
SELECT country, browser, COUNT(*), AVG(load_ms), SUM(revenue) FROM hits GROUP BY 1, 2 ORDER BY 1, 2;
-- 13
SELECT search_phrase, COUNT(*) AS c FROM hits WHERE search_phrase <> '' GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 14
SELECT search_phrase, COUNT(DISTINCT user_id) AS c FROM hits WHERE search_phrase <> ''
GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 15
SELECT search_engine, search_phrase, COUNT(*) AS c FROM hits WHERE search_phrase <> ''
GROUP BY 1, 2 ORDER BY c DESC, 1, 2 LIMIT 10;
-- 16
SELECT user_id, COUNT(*) AS c FROM hits GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 17
SELECT user_id, search_phrase, COUNT(*) AS c FROM hits GROUP BY 1, 2 ORDER BY c DESC, 1, 2 LIMIT 10;
-- 18
SELECT user_id, HOUR(event_time) AS h, COUNT(*) AS c FROM hits GROUP BY 1, 2 ORDER BY c DESC, 1, 2 LIMIT 10;
-- 19
SELECT id, user_id FROM hits WHERE client_ip BETWEEN 2000000000 AND 2000050000 ORDER BY id;
-- 20
SELECT COUNT(*) FROM hits WHERE url LIKE '%camera%';
-- 21
SELECT search_phrase, MIN(url), COUNT(*) AS c FROM hits WHERE url LIKE '%camera%' AND search_phrase <> ''
GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 22
SELECT site_id, MIN(url), MAX(title), COUNT(*) AS c, COUNT(DISTINCT user_id) FROM hits
WHERE title LIKE '%café%' AND url NOT LIKE '%/forum/%' AND search_phrase <> '' GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 23
SELECT id, event_time, site_id, user_id, client_ip, country, browser, url, title, referer, search_phrase, revenue
FROM hits WHERE url LIKE '%bicycle/repair%' ORDER BY load_ms DESC, id LIMIT 10;
-- 24
SELECT search_phrase FROM hits WHERE search_phrase <> '' ORDER BY event_time DESC, id LIMIT 10;
-- 25
SELECT search_phrase FROM hits WHERE search_phrase <> '' ORDER BY search_phrase LIMIT 10;
-- 26
SELECT site_id, AVG(CHAR_LENGTH(url)), COUNT(*) AS c FROM hits GROUP BY 1 HAVING COUNT(*) > 1000
ORDER BY c DESC, 1 LIMIT 25;
-- 27
SELECT SUBSTRING(referer, 9, INSTR(referer, '.test') - 9) AS domain, COUNT(*) AS c, MIN(referer) FROM hits
WHERE referer <> '' GROUP BY 1 ORDER BY c DESC, 1 LIMIT 25;
-- 28
SELECT SUM(load_ms + 1), SUM(load_ms * 2), SUM(load_ms - region_id), SUM(load_ms * is_refresh), SUM(load_ms % 10),
SUM(CASE WHEN load_ms > 1000 THEN 1 ELSE 0 END), STDDEV_POP(load_ms) FROM hits;
-- 29
SELECT search_engine, client_ip, COUNT(*) AS c, SUM(is_refresh), AVG(load_ms) FROM hits
WHERE search_phrase <> '' GROUP BY 1, 2 ORDER BY c DESC, 1, 2 LIMIT 10;
-- 30
SELECT site_id, client_ip, COUNT(*) AS c, SUM(is_refresh), AVG(load_ms) FROM hits
GROUP BY 1, 2 ORDER BY c DESC, 1, 2 LIMIT 10;
-- 31
SELECT url, COUNT(*) AS c FROM hits GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 32
SELECT client_ip >> 8 AS network, COUNT(*) AS c FROM hits GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 33
SELECT url, COUNT(*) AS c FROM hits
WHERE site_id = 7 AND event_date BETWEEN '2024-07-08' AND '2024-07-21' AND is_refresh = 0
GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10;
-- 34
SELECT title, COUNT(*) AS c FROM hits WHERE site_id IN (3, 30, 300) AND event_date >= '2024-07-24'
GROUP BY 1 ORDER BY c DESC, 1 LIMIT 10 OFFSET 100;
-- 35
SELECT search_engine, CASE WHEN search_engine = 0 THEN referer ELSE '' END AS origin, url, COUNT(*) AS c FROM hits
WHERE site_id = 7 AND is_refresh = 0 GROUP BY 1, 2, 3 ORDER BY c DESC, 1, 2, 3 LIMIT 10 OFFSET 100;
-- 36
SELECT HOUR(event_time) AS h, MINUTE(event_time) AS m, COUNT(*) FROM hits WHERE event_date = '2024-07-14'
GROUP BY 1, 2 ORDER BY 1, 2 LIMIT 60;
-- 37
SELECT event_date, COUNT(*), COUNT(DISTINCT site_id), SUM(revenue) FROM hits GROUP BY 1 ORDER BY 1;
-- 38
SELECT views, COUNT(*) FROM (SELECT user_id, COUNT(*) AS views FROM hits WHERE country = 'DE' GROUP BY 1) AS users
GROUP BY 1 ORDER BY 1 LIMIT 20;
-- 39
SELECT * FROM (
    SELECT country, site_id, RANK() OVER (PARTITION BY country ORDER BY SUM(revenue) DESC) AS place FROM hits
    WHERE revenue IS NOT NULL GROUP BY country, site_id
) AS ranked WHERE place <= 3 ORDER BY 1, 3, 2;
-- 40
SELECT browser, COUNT(*) FROM hits WHERE user_id IN (SELECT user_id FROM hits WHERE revenue > 900)
GROUP BY 1 ORDER BY 1;
