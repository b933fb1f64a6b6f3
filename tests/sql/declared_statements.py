"""Everyday statements over the tables of `declared`. PostgreSQL gives their expected results."""

#: Columns of `sales`. An interval is cast to text, because PostgreSQL's JSON has another notation.
EXPRESSIONS = (
    """
units / 2; units % 4; -7 / 2; units / 10 * 10; units / 2.0; serial / 2; serial + 1 = 9007199254740994; shop * units
weight / 2; weight * 2 / 4; weight + price; ROUND(weight) / 2; FLOOR(price) / 5; ROUND(units) / 2
MOD(units, 3); DIV(units, 2) / 2
price::TEXT; rate::TEXT; (price * units)::TEXT; (price * (1 - rate))::TEXT
ROUND(price / 3, 2)::TEXT; ROUND(units, 1)::TEXT
0.1 + 0.2 = 0.3; (0.06 - 0.01)::TEXT; 1e3 / 16; price BETWEEN 0.06 - 0.01 AND 0.06 + 0.01; weight = 2.5; price = 0.1
CAST(2.7 AS INTEGER); CAST(price AS INTEGER); CAST(weight AS INT); CAST(rate AS SMALLINT); CAST(units AS NUMERIC) / 4
CAST(weight + 0.1 AS NUMERIC)::TEXT; CAST(rate AS DECIMAL(5,2))::TEXT; NUMERIC '1.50' / 2
paid::INT; CAST(note AS VARCHAR(2))
units = '2'; units IN ('2', '7', 11); units BETWEEN '0' AND '10'; price > '2.5'; paid = 't'; weight < '3'; '5' < units
shop = ANY('{1,2}'); '3' = ANY(sizes); 'x' = ANY(tags); (shop, units) > ('2', '5'); NULLIF(units, '7') / 2
at >= '2024-01-15 12:00'; at BETWEEN '2024-01-15' AND '2024-01-16'; seen < '2024-01-15 10:00+01'
sold = '2024-01-20'; sold < at
opens > '09:00'; wait > '1 hour'; token = '67e5504410b1426f9247bb680e5fe0c8'; token; note < 'a'; code = 'DE'
COALESCE(units, '0') / 2; COALESCE(price, 1) / 2; COALESCE(units, 0.5) / 2
COALESCE(weight, units) / 2; COALESCE(sold, at)
CASE WHEN paid THEN 1 ELSE price END / 2; CASE WHEN paid THEN units END / 2; CASE shop WHEN '1' THEN 'one' ELSE note END
GREATEST(units, price) / 2; LEAST(units, 3) / 2; ABS(units) / 2; -units / 2; SIGN(price) / 2
POWER(shop, 2) / 2; LENGTH(note) / 2
LOG(100); LOG(shop); LOG(2, 8); LN(shop); SQRT(shop)
tags[1]; tags[0]; sizes[3] / 2; sizes[2:3]; sizes[:2]; sizes[shop]
(STRING_TO_ARRAY('a,b', ','))[1]; (ARRAY[units, price])[1] / 2
tags @> '{x}'; sizes = '{1,2,3}'; extra->'list'->>0; extra->>'n'; (extra->>'n')::INT / 2
extra @> '{"n": 3}'; (extra->'list')[0]
tags || code; (tags || ARRAY['w'])[1]; sizes || '{1}'; (ARRAY_APPEND(sizes, 1))[1] / 2; NULLIF(units, 2.5) / 2
at; seen; sold; opens; at AT TIME ZONE 'Europe/Berlin'; seen AT TIME ZONE 'Europe/Berlin'
TIMESTAMP '2024-01-15 12:00' AT TIME ZONE 'Europe/Berlin'; at AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo'
DATE_TRUNC('day', at) AT TIME ZONE 'Asia/Tokyo'; DATE_TRUNC('day', seen) AT TIME ZONE 'Asia/Tokyo'
sold + 1; sold - shop; sold + INTERVAL '1' MONTH; sold - INTERVAL '90' DAY
(sold - DATE '2024-01-01') / 7; sold - '2024-01-01'
sold + opens; at + '1 day'; (at - '2024-01-01')::TEXT; (seen - at)::TEXT; (wait * 2)::TEXT
(wait - INTERVAL '1 year 1 day')::TEXT
EXTRACT(YEAR FROM sold) / 10; EXTRACT(SECOND FROM at); EXTRACT(EPOCH FROM wait) / 60; DATE_PART('hour', at) / 5
SUBSTRING(note FROM 2 FOR 2); SUBSTRING(code FROM 1 FOR 2) IN ('13', 'DE'); code || units
code || paid; 'at ' || at; note || price
paid::TEXT; at::TEXT; seen::TEXT; sold::TEXT; opens::TEXT; '\\x00ff'::BYTEA::TEXT
'ab'::BYTEA::TEXT; at::DATE; at::TIME::TEXT
(price * 0)::TEXT; (0.00 * units)::TEXT; (price * 0 + units)::TEXT; (price - price)::TEXT; (price * 0 % 3)::TEXT
extra->'n' = '3'; extra->'n' IN ('1', '2'); '5' < extra->'n'; extra->'list'->0 = '"p"'; extra#>'{list}' = '["p", "q"]'
extra || '{"b": 2}'; '{"n": 0, "b": 2}' || extra || '{"c": null}'; extra->'list' || '"r"'; extra->'n' || '[1]'
extra->'list' || (extra->'list'->0); COALESCE(extra->'x', '{}'); COALESCE(extra->'x', '0'); COALESCE(extra->'x', '"a"')
COALESCE(extra->'x', '[]') || '[1]'; NULLIF(extra->'n', '3'); CASE WHEN id > 3 THEN extra->'n' ELSE 'true' END
COALESCE(extra->'list'->>'q', 'none'); COALESCE(extra#>>'{n,q}', 'none'); COALESCE(extra->0, '1')
COALESCE(JSONB_EXTRACT_PATH(extra, 'x'), '{}'); JSONB_SET(extra, '{x}', COALESCE(extra->'x', '{}') || '{"y": 1}')
TIMESTAMP '2026-03-29 02:30' AT TIME ZONE 'Europe/Berlin'; TIMESTAMP '2026-10-25 02:30' AT TIME ZONE 'Europe/Berlin'
TIMESTAMP '2026-03-08 02:00' AT TIME ZONE 'America/New_York'; COALESCE(id, 1 / (id - id))
TIMESTAMP '2026-11-01 01:00' AT TIME ZONE 'America/New_York'
""".strip()
    .replace("\n", "; ")
    .split("; ")
)

#: These also run as views.
GROUPED = [
    "SELECT shop, SUM(units) / 2 AS a, SUM(serial) / 2 AS b, AVG(units) AS c, AVG(price) AS d, SUM(weight) / 2 AS e, "
    "COUNT(*) / 2 AS f, MIN(weight) / 2 AS g, MAX(price)::TEXT AS h, SUM(price)::TEXT AS i FROM sales GROUP BY shop",
    "SELECT price::TEXT AS p, (price * COUNT(*))::TEXT AS total, price / 8 AS part FROM sales GROUP BY price",
    "SELECT weight, weight / 2 AS half, COUNT(DISTINCT price) AS n FROM sales GROUP BY weight",
    "SELECT units / 10 * 10 AS bucket, COUNT(*) AS n FROM sales GROUP BY units / 10 * 10 HAVING COUNT(*) > '1'",
    "SELECT DATE_TRUNC('month', at) AS m, MIN(at) AS a, MAX(seen) AS b, SUM(wait)::TEXT AS c FROM sales GROUP BY 1",
    "SELECT EXTRACT(MONTH FROM sold) AS m, 100.00 * SUM(CASE WHEN paid THEN price ELSE 0 END) / COUNT(*) AS share "
    "FROM sales GROUP BY 1",
    "SELECT token, (ARRAY_AGG(id ORDER BY id))[1] / 2 AS a, SUM(units) FILTER (WHERE paid) / 2 AS b, "
    "PERCENTILE_DISC(0.5) WITHIN GROUP (ORDER BY units) / 2 AS c, MODE() WITHIN GROUP (ORDER BY price)::TEXT AS d "
    "FROM sales GROUP BY token",
    "SELECT n, SUM(price)::TEXT AS total, SUM(n) / 2 AS half FROM (SELECT price, COUNT(*) AS n "
    "FROM sales GROUP BY price) AS g "
    "GROUP BY n",
]

QUERIES = [
    "SELECT * FROM shops",
    "SELECT id FROM sales WHERE at >= '2024-01-15 12:00' AND price BETWEEN 0.06 - 0.01 AND 0.06 + 0.01",
    "SELECT id FROM sales WHERE at IS NOT NULL ORDER BY at, id LIMIT 5",
    "SELECT price::TEXT AS p, weight / 2 AS half FROM (SELECT DISTINCT price, weight FROM sales) AS d",
    "SELECT id, area / 2 AS a, (price * fee)::TEXT AS b, sold - opened AS c "
    "FROM sales JOIN shops ON sales.shop = shops.shop",
    "SELECT id, name FROM sales JOIN shops ON price = fee",
    "SELECT id, name FROM sales JOIN shops ON weight = area AND sold > opened",
    "SELECT name, COALESCE(SUM(units), 0) / 2 AS half FROM shops LEFT JOIN sales USING (shop) GROUP BY name",
    "SELECT id FROM sales WHERE units > (SELECT AVG(units) FROM sales)",
    "SELECT id FROM sales WHERE price IN (SELECT fee FROM shops)",
    "SELECT name, (SELECT SUM(units) FROM sales WHERE sales.shop = shops.shop) / 2 AS half FROM shops",
    "SELECT x / 2 AS half FROM (SELECT units AS x FROM sales UNION ALL SELECT fee FROM shops) AS u",
    "SELECT x / 2 AS half FROM (SELECT units AS x FROM sales UNION SELECT shop FROM shops) AS u",
    "SELECT x::TEXT AS p FROM (SELECT price AS x FROM sales EXCEPT SELECT price FROM sales WHERE price > 100) AS e",
    "SELECT price::TEXT AS p, COUNT(*) / 2 AS half FROM sales GROUP BY ROLLUP (price)",
    "SELECT x / 2 AS half, y::TEXT AS p FROM (SELECT weight AS x, price AS y "
    "FROM sales UNION SELECT weight, price FROM sales) AS u",
    "SELECT id, size / 2 AS half FROM sales, UNNEST(sizes) AS u(size)",
    "SELECT id, LAG(units) OVER (ORDER BY id) / 2 AS a, SUM(serial) OVER (ORDER BY id) / 2 AS b, "
    "AVG(units) OVER (PARTITION BY shop) AS c, ROW_NUMBER() OVER (ORDER BY id) / 2 AS d FROM sales",
    "SELECT g::DATE AS d, COUNT(seen) AS n "
    "FROM GENERATE_SERIES(TIMESTAMP '2024-01-14', TIMESTAMP '2024-01-16', INTERVAL '1 day') AS g LEFT JOIN sales "
    "ON seen >= g AT TIME ZONE 'America/New_York' AND seen < (g + INTERVAL '1 day') AT TIME ZONE 'America/New_York' "
    "GROUP BY 1",
    "SELECT id, g AT TIME ZONE 'Asia/Tokyo' AS t FROM sales, GENERATE_SERIES(at, at + '1 day', INTERVAL '1 day') AS g",
    "SELECT g AT TIME ZONE 'Asia/Tokyo' AS t "
    "FROM GENERATE_SERIES((SELECT MIN(at) FROM sales), DATE '2024-01-18', INTERVAL '1 day') AS g",
    "SELECT g AT TIME ZONE 'Asia/Tokyo' AS t FROM GENERATE_SERIES(DATE '2024-01-17', DATE '2024-01-18', '1 day') AS g",
    "SELECT shop, x AT TIME ZONE 'Asia/Tokyo' AS a, y AT TIME ZONE 'Asia/Tokyo' AS b, n / 2 AS c FROM shops, (VALUES "
    "(TIMESTAMP '2024-01-15 12:00', TIMESTAMPTZ '2024-01-15 12:00Z', 7), (NULL, '2024-02-01', NULL)) AS v(x, y, n)",
]

#: Statements that both refuse, and a part of our message.
REFUSED = [
    ("SELECT id FROM sales WHERE units = 'many'", "many (STRING) does not fit BIGINT"),
    ("SELECT id FROM sales WHERE units IN (1, '2.5')", "does not fit"),
    ("SELECT id FROM sales WHERE at > 'noon'", "TIMESTAMP"),
    ("SELECT id FROM sales WHERE token = 'abc'", "UUID"),
    ("SELECT id FROM sales WHERE note = 5", "cannot be compared"),
    ("SELECT id FROM sales WHERE paid = 1", "cannot be compared"),
    ("SELECT id FROM sales WHERE units", "TRUE or FALSE"),
    ("SELECT note + 1 FROM sales", "cannot be applied"),
    ("SELECT at - 1 FROM sales", "cannot be applied"),
    ("SELECT COALESCE(units, note) FROM sales", "no common type"),
    ("SELECT SUM(note) FROM sales", "SUM needs a number"),
    ("SELECT UPPER(units) FROM sales", "takes STRING"),
    ("SELECT CAST(70000 AS SMALLINT) FROM sales", "does not fit SMALLINT"),
    ("SELECT 2147483647 + 1 FROM sales", "out of range for INTEGER"),
]

#: Statements that fail in PostgreSQL, and a part of the failure that we count.
FAILING = [
    ("SELECT SUM(COALESCE(units * 1000000000, 0)) AS n FROM sales", "out of range"),
    ("SELECT COALESCE((SELECT shop FROM shops), 0) AS n FROM shops", "rows instead of one"),
]

#: The kind, the name and the SELECT of a continuous query, and a read of its result.
STACKED = [
    (
        "VIEW",
        "totals",
        "SELECT price, weight, MAX(weight) AS top, ARRAY_AGG(id ORDER BY id) AS ids, MAX(at) AS at, COUNT(*) AS n "
        "FROM sales GROUP BY price, weight",
        "SELECT (price * n)::TEXT AS a, weight / 2 AS b, top / 2 AS c, ids[1] / 2 AS d, n / 2 AS e, "
        "at AT TIME ZONE 'Asia/Tokyo' AS f FROM totals WHERE price > '0.07'",
    ),
    (
        "STREAM",
        "halves",
        "SELECT id / 2 AS half, weight * 2 AS twice, CASE WHEN paid THEN price END AS price, sizes FROM sales",
        "SELECT half / 2 AS a, twice / 4 AS b, price::TEXT AS c, sizes[1] AS d FROM halves WHERE HALF > '1'",
    ),
]
