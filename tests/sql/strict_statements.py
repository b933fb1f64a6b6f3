"""The statements of `strict.py`. All are valid in PostgreSQL as they are."""

#: Over a stream without a declaration.
UNDECLARED_EXPRESSIONS = [
    "units / 2",
    "units / shop",
    "(units + 1) / 4 * 4",
    "units / 2.0",
    "units * 1.0 / 4",
    "units * 2::FLOAT8 / 4",
    "-units % 4",
    "weight / 2",
    "FLOOR(weight) / 2",
    "(weight + weight) / 4",
    "tags[1]",
    "tags[0]",
    "tags[shop]",
    "tags[1:2]",
    "(STRING_TO_ARRAY(note, ','))[1]",
    "(extra->'list')[0]",
    "extra['list'][1]",
    "extra['list'][-1]",
    "extra->>'list'",
    "extra->'list'->>-1",
    "extra #>> '{list,-3}'",
    "JSONB_EXTRACT_PATH(extra, 'list', '-2')",
    "JSONB_EXTRACT_PATH_TEXT(JSONB_BUILD_OBJECT('a', paid), 'a')",
    "extra->'n' = '1'",
    "extra->'n'->'x'",
    "extra || '{\"b\": 2}'",
    "LOG(shop)",
    "(weight + 0.2)::INTEGER",
    "id = '2'",
    "id IN ('1', '3')",
    "id BETWEEN '2' AND '4'",
    "id IS DISTINCT FROM '2'",
    "note = '12'",
    "paid = 't'",
    "paid::TEXT",
    "note || '1'",
    "note || note",
    "'is ' || paid",
    "CONCAT(paid, tags, units)",
    "COALESCE(units, 0) / 2",
    "ABS(units) / 2",
    "at::TIMESTAMP AT TIME ZONE 'Europe/Berlin'",
]

#: Each also runs as a view.
UNDECLARED_GROUPED = [
    "SELECT shop, SUM(units) / COUNT(*) AS mean, AVG(units) / 2 AS half FROM loose GROUP BY shop",
    "SELECT units / 10 AS tens, (ARRAY_AGG(id ORDER BY id))[1] AS first FROM loose GROUP BY tens",
    "SELECT shop + 100 AS id, COUNT(*) AS n FROM loose WHERE id < 4 GROUP BY 1",
    "SELECT shop, SUM(units / 2) AS s, 7 / 2 AS q FROM loose JOIN stores USING (shop) GROUP BY shop",
]

CONSTANTS = [
    "7 / 2",
    "LOG(100)",
    "(ARRAY[4, 5])[1]",
    "2.7::INTEGER",
    "ROUND(2.5)",
    "TRUE::TEXT",
    "TRIM(' a' || CHR(9))",
    "ENCODE(SHA256('a'), 'hex')",
    "OCTET_LENGTH(SHA256('a'))",
    "TO_JSON(ARRAY[1, 2])",
    "ARRAY_LENGTH(ARRAY[]::INT[], 1)",
    "CARDINALITY(ARRAY[]::INT[])",
    "ARRAY_REMOVE(ARRAY[1, NULL], NULL)",
    "ARRAY_REMOVE(ARRAY[1, NULL], 1)",
    "ARRAY['a b', '', NULL, 'null', 'q\"']::TEXT",
    "TIMESTAMPTZ '2024-01-01 10:00:00Z' AT TIME ZONE '+02:00'",
    "TIMESTAMP '2024-01-01 10:00:00' AT TIME ZONE 'UTC-2'",
    "GENERATE_SERIES(1, 3)",
]

#: Strict, over tables. Each also runs as a view.
SERIES = [
    "SELECT shop, GENERATE_SERIES(2, shop) FROM stores",
    "SELECT DISTINCT GENERATE_SERIES(1, shop) % 3 AS rest FROM stores",
    "SELECT *, GENERATE_SERIES(DATE '2024-01-30', DATE '2024-02-01', INTERVAL '1 day')::DATE AS d FROM stores",
    "SELECT shop, ARRAY(SELECT GENERATE_SERIES(1, 3) ORDER BY 1 DESC) AS a FROM stores",
]

#: These fail in PostgreSQL and in strict mode, and give rows otherwise.
FAILING = [
    ("SELECT 10 / (id - 3) FROM loose", "division by zero"),
    ("SELECT COUNT(*) FROM loose WHERE 1 / (id - 3) > 0", "division by zero"),
    ("SELECT COALESCE(id / 0, 1) FROM loose", "division by zero"),
    ("SELECT id * 9223372036854775807 FROM loose", "out of range"),
    ("SELECT SUM(note::INT) FROM loose", "INTEGER"),
    ("SELECT 1 / (shop - 2) FROM stores", "division by zero"),
    ("SELECT SUM(1 / (shop - 2)) FROM stores", "division by zero"),
    ("SELECT shop FROM stores ORDER BY 1 / (shop - 2)", "division by zero"),
    ("SELECT 1 FROM stores s JOIN visits v ON 1 / (s.shop - v.shop) > 0", "division by zero"),
    ("SELECT (SELECT id FROM visits v WHERE v.shop = s.shop) FROM stores s", "rows instead of one"),
    ("SELECT '2.50'::INT", "an integer"),
    ("SELECT 30000::SMALLINT + 30000::SMALLINT", "SMALLINT"),
]

#: In the default mode, over tables. Each also runs as a view.
GRAMMAR = [
    'SELECT public.stores.name, v.id FROM public.stores JOIN "public".visits v ON v.shop = stores.shop',
    "WITH stores AS (SELECT 0 AS shop) SELECT public.stores.* FROM PUBLIC.stores",
    "SELECT ALL -shop AS a FROM stores",
    "SELECT DISTINCT +shop AS a FROM visits",
    "SELECT SUM(ALL -shop) AS a, COUNT(DISTINCT +shop) AS b FROM visits",
    "SELECT s.*, COUNT(v.id) AS n FROM stores s LEFT JOIN visits v ON v.shop = s.shop GROUP BY s.shop",
    "SELECT UPPER(name) AS u, fee::TEXT AS f FROM stores GROUP BY shop HAVING fee > 1 ORDER BY name LIMIT 2",
    "SELECT name, RANK() OVER (ORDER BY fee) AS r FROM stores JOIN visits USING (shop) GROUP BY stores.shop",
    "SELECT id, NTILE(3) OVER (ORDER BY id) AS a, NTILE(4) OVER (PARTITION BY shop ORDER BY id DESC) AS b FROM visits",
    "SELECT id FROM (SELECT id, NTILE(2) OVER (ORDER BY id) AS half FROM visits) t WHERE half <= 1",
    "SELECT TO_JSONB(name) AS a, TO_JSONB(fee) AS b, TO_JSONB(ARRAY[shop, 7])->0 AS c FROM stores",
    "SELECT JSONB_SET('{}', '{a}', TO_JSONB(name)) AS a, JSONB_SET('{}', '{a}', TO_JSONB(shop::TEXT)) AS b FROM stores",
    "SELECT name, ARRAY(SELECT id FROM visits v WHERE v.shop = s.shop ORDER BY wait DESC, id) AS a FROM stores s",
    "SELECT name, (ARRAY(SELECT id FROM visits v WHERE v.shop < s.shop ORDER BY -id LIMIT 2))[2] AS a FROM stores s",
    "SELECT name, ARRAY(SELECT DISTINCT shop FROM visits ORDER BY shop) AS a FROM stores",
    "SELECT name FROM stores WHERE shop = ANY(ARRAY(SELECT shop FROM visits UNION SELECT 9))",
    "SELECT EXTRACT(EPOCH FROM wait) AS s FROM (SELECT DISTINCT wait FROM visits) t",
    "SELECT EXTRACT(EPOCH FROM wait) AS s, COUNT(*) AS n FROM visits GROUP BY wait",
    "SELECT wait::TEXT AS w FROM visits WHERE id = 2 GROUP BY wait",
    "SELECT DISTINCT ON (wait) id FROM visits ORDER BY wait, id",
    "SELECT id, (SELECT COUNT(*) FROM visits b WHERE b.wait = a.wait) AS n FROM visits a",
    "SELECT id, wait IN (SELECT wait FROM visits WHERE id < 5) AS found FROM visits",
    "SELECT name FROM stores s, LATERAL (SELECT DISTINCT wait FROM visits v WHERE v.shop = s.shop) t",
    "SELECT COUNT(DISTINCT wait) AS n FROM visits",
    "SELECT id, COUNT(*) OVER (PARTITION BY wait) AS n FROM visits",
    "SELECT COUNT(*) AS n FROM (SELECT DISTINCT MAX(wait) FROM visits GROUP BY id) t",
    "SELECT COUNT(*) AS n FROM (SELECT wait FROM visits EXCEPT SELECT wait FROM visits WHERE id = 2) t",
]

#: PostgreSQL refuses these too.
REFUSED = [
    ("SELECT v.id FROM stores s JOIN visits v USING (shop) GROUP BY s.shop", "must appear in GROUP BY"),
    ("SELECT name FROM stores GROUP BY ROLLUP (shop)", "must appear in GROUP BY"),
    ("SELECT NTILE(0) OVER (ORDER BY id) FROM visits", "1 or more"),
    ("SELECT ARRAY(SELECT id, shop FROM visits)", "exactly one column"),
    ("SELECT * FROM other.stores", "the only schema is public"),
    ("SELECT SUM(GENERATE_SERIES(1, 3)) FROM stores", "move it to FROM"),
]
