-- For DuckDB: 30 days of page views in order of arrival. The variable `row_count` gives the size.
-- Users, sites, pages and phrases are skewed. The device and location depend on the user, the title on the page.
CREATE TEMP MACRO draw(seed, stream) AS (hash(seed * 64 + stream) >> 24)::BIGINT;
CREATE TEMP MACRO uniform(seed, stream) AS draw(seed, stream) / 1099511627776;
-- From 1 to below n, with a probability that is inversely proportional to the value.
CREATE TEMP MACRO zipf(seed, stream, n) AS floor(pow(n, uniform(seed, stream)))::BIGINT;
CREATE TEMP MACRO word(seed, stream) AS [
    'news', 'weather', 'cheap', 'flights', 'recipe', 'garden', 'camera', 'review', 'hotel', 'music', 'video', 'shoes',
    'winter', 'summer', 'laptop', 'phone', 'train', 'ticket', 'coffee', 'school', 'movie', 'sport', 'health', 'money',
    'house', 'rental', 'used', 'cars', 'games', 'online', 'best', 'free', 'map', 'city', 'river', 'books', 'jobs',
    'repair', 'bicycle', 'kitchen', 'travel', 'guide', 'price', 'forum', 'photo', 'café', 'straße', 'погода'
][1 + draw(seed, stream) % 48];

INSERT INTO hits
WITH draws AS (
    SELECT
        range AS id,
        TIMESTAMP '2024-07-01' + to_seconds(id * 2592000 // getvariable('row_count') + draw(id, 1) % 60) AS moment,
        floor(pow(uniform(id, 2), 3) * getvariable('row_count') / 5)::BIGINT AS visitor,
        zipf(id, 3, 5000) AS site,
        site * 10000 + zipf(id, 4, 3000) AS page,
        zipf(id, 5, 1000000) AS source,
        draw(id, 6) % 100 AS channel
    FROM range(1, getvariable('row_count') + 1)
)
SELECT
    id,
    moment,
    moment::DATE,
    site,
    (hash(visitor + 1) >> 1)::BIGINT,
    draw(visitor * 3 // 4, 7) % 4294967296,
    zipf(visitor, 8, 4000),
    ['US', 'IN', 'BR', 'DE', 'JP', 'GB', 'FR', 'MX', 'ID', 'NG', 'PL', 'CA'][1 + zipf(visitor, 8, 4000) % 12],
    ['Chrome', 'Safari', 'Edge', 'Firefox', 'Opera', 'Other'][zipf(visitor, 9, 7)],
    CASE WHEN draw(visitor, 10) % 10 = 0 THEN 'Model ' || zipf(visitor, 11, 160) ELSE '' END,
    [1920, 1366, 390, 1536, 1440, 360, 1280, 2560, 768, 3840][zipf(visitor, 12, 11)],
    concat('https://', word(site, 13), site, '.example/', word(page, 14), '/', word(page, 15), '?p=', page % 10000),
    concat_ws(' ', word(page, 15), word(page, 16), word(page, 17), '-', word(site, 13)),
    CASE WHEN channel < 45 THEN concat('https://', word(source % 900, 18), source % 900, '.test/', source) ELSE '' END,
    CASE WHEN channel < 14 THEN zipf(id, 19, 30) ELSE 0 END,
    CASE WHEN channel < 14 THEN concat_ws(' ', word(source, 20), word(source, 21), word(source, 22), source % 97)
        ELSE '' END,
    CASE WHEN channel = 99 THEN zipf(id, 23, 20) ELSE 0 END,
    draw(id, 24) % 14 = 0,
    20 + zipf(id, 25, 20000),
    CASE WHEN draw(id, 26) % 40 = 0 THEN zipf(id, 27, 100000) * 0.01 END
FROM draws;
