"""Subqueries of every kind over `t (id, k, v, d)` and `u (id, k, w, s)`. Every column is qualified."""

VALUES = [
    "SELECT t.id, (SELECT COUNT(*) FROM u WHERE u.k = t.k) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(u.w) + 1 + t.v FROM u WHERE t.k = u.k AND u.w > 1) AS n FROM t",
    "SELECT t.id, (SELECT COALESCE(SUM(u.w), -1) FROM u WHERE u.k + 1 = t.k * 2) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(*) FROM u WHERE u.k = t.k HAVING COUNT(*) <> 1) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(*) FROM t AS x WHERE x.v < t.v) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(*) FROM u WHERE u.k = t.k OR t.k IS NULL) AS n FROM t",
    "SELECT t.id, (SELECT SUM(u.w * t.v) FROM u WHERE u.k = t.k) AS n FROM t",
    "SELECT t.id, (SELECT MAX(u.w + t.d) FROM u WHERE u.w > t.d) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(DISTINCT u.w) FROM u WHERE u.k <> t.k AND u.w <= t.v) AS n FROM t",
    "SELECT t.id, (SELECT u.s FROM u WHERE u.id = t.v) AS s FROM t",
    "SELECT t.id, (SELECT u.w + t.k FROM u WHERE u.id = t.v) AS n FROM t",
    "SELECT t.id, (SELECT u.w FROM u WHERE u.id = 3) AS w FROM t",
    "SELECT t.id, (SELECT t.v + t.k) AS n FROM t",
    "SELECT t.id, (SELECT MAX(u.w) FROM u WHERE u.k = t.k GROUP BY u.k) AS n FROM t",
    "SELECT t.id, (SELECT u.s FROM u WHERE u.k = t.k ORDER BY u.w DESC, u.id LIMIT 1) AS s FROM t",
    "SELECT t.id, (SELECT DISTINCT u.w FROM u WHERE u.k <= t.k ORDER BY u.w LIMIT 1 OFFSET 1) AS w FROM t",
    "SELECT t.id, (SELECT u.k FROM u WHERE u.w > t.v GROUP BY u.k ORDER BY COUNT(*) + t.v, u.k LIMIT 1) AS k FROM t",
    "SELECT t.id FROM t WHERE t.v = (SELECT MAX(x.v) FROM t AS x WHERE x.k = t.k)",
    "SELECT t.id FROM t WHERE t.d < (SELECT 0.5 * SUM(x.v) FROM t AS x WHERE x.k = t.k)",
    "SELECT t.id FROM t WHERE (SELECT COUNT(*) FROM u WHERE u.k = t.k) = 0",
    "SELECT t.id FROM t WHERE t.v > (SELECT AVG(u.w) FROM u) OR t.k = 1",
    "SELECT t.id FROM t WHERE t.v BETWEEN (SELECT MIN(u.w) FROM u WHERE u.k = t.k) AND (SELECT MAX(u.k) FROM u)",
    "SELECT t.id, CASE WHEN t.v > 100 THEN (SELECT u.w FROM u WHERE u.k = t.k) END AS n FROM t",
]

TESTS = [
    "SELECT t.id FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.k = t.k) OR t.v = 1",
    "SELECT t.id FROM t WHERE NOT (EXISTS (SELECT * FROM u WHERE u.w < t.v) AND t.k > 1)",
    "SELECT t.id, EXISTS (SELECT 1 FROM u WHERE u.w > 4) AS a, NOT EXISTS (SELECT 1 FROM u "
    "WHERE u.k = t.v) AS b FROM t",
    "SELECT t.id FROM t WHERE EXISTS (SELECT 1 FROM u JOIN t AS x ON x.v = u.w WHERE u.k = t.k)",
    "SELECT t.id FROM t WHERE NOT EXISTS (SELECT 1 FROM u, t AS x WHERE x.v = u.w AND u.k = t.k AND x.id <> t.id)",
    "SELECT t.id FROM t WHERE EXISTS (SELECT u.w FROM u WHERE u.k = t.k GROUP BY u.w HAVING COUNT(*) > 1)",
    "SELECT t.id FROM t WHERE EXISTS (SELECT MAX(u.w) FROM u WHERE u.k = t.k)",
    "SELECT t.id FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.k = t.k HAVING COUNT(*) < t.v)",
    "SELECT t.id FROM t WHERE EXISTS (SELECT u.id FROM u WHERE u.k = t.k LIMIT 5 OFFSET 2)",
    "SELECT t.id FROM t WHERE t.v NOT IN (SELECT u.w FROM u)",
    "SELECT t.id FROM t WHERE t.v NOT IN (SELECT u.w FROM u WHERE u.w > 2)",
    "SELECT t.id FROM t WHERE t.v NOT IN (SELECT u.w FROM u WHERE u.w > 100)",
    "SELECT t.id FROM t WHERE t.v NOT IN (SELECT u.w FROM u WHERE u.k = t.k)",
    "SELECT t.id FROM t WHERE t.v IN (SELECT COUNT(*) FROM u WHERE u.k = t.k)",
    "SELECT t.id FROM t WHERE t.v IN (SELECT u.w + t.k FROM u)",
    "SELECT t.id, t.v IN (SELECT u.w FROM u WHERE u.k = t.k) AS a, t.k NOT IN (SELECT u.w FROM u) AS b FROM t",
    "SELECT t.id, CASE WHEN t.d IN (SELECT x.d FROM t AS x WHERE x.id < t.id) THEN 'again' ELSE 'new' END AS a FROM t",
    "SELECT t.id, 2 IN (SELECT u.w FROM u WHERE u.k = t.k) AS a FROM t",
    "SELECT t.id FROM t WHERE (t.k, t.v) IN (SELECT u.k, u.w FROM u)",
    "SELECT t.id FROM t WHERE (t.k, t.v) NOT IN (SELECT u.k, u.w FROM u WHERE u.id < 6)",
    "SELECT t.id FROM t WHERE (SELECT MAX(u.w) FROM u WHERE u.k = t.k) IN (SELECT x.v FROM t AS x)",
    *(
        f"SELECT t.id, t.v {operator} ANY (SELECT u.w FROM u WHERE u.k = t.k) AS a, "
        f"t.v {operator} ALL (SELECT u.w FROM u WHERE u.k = t.k) AS b FROM t"
        for operator in ("=", "<>", "<", "<=", ">", ">=")
    ),
    "SELECT t.id FROM t WHERE t.v >= ALL (SELECT u.w FROM u WHERE u.w < 4)",
    "SELECT t.id FROM t WHERE t.v = SOME (SELECT u.w FROM u WHERE u.k > t.k)",
]

GROUPS = [
    "SELECT t.k, SUM(t.v) AS n FROM t GROUP BY t.k HAVING SUM(t.v) > (SELECT SUM(u.w) * 0.1 FROM u)",
    "SELECT t.k, COUNT(*) AS n FROM t GROUP BY t.k HAVING COUNT(*) >= (SELECT COUNT(*) FROM u WHERE u.k = t.k)",
    "SELECT t.k FROM t GROUP BY t.k HAVING MAX(t.v) IN (SELECT u.w FROM u)",
    "SELECT t.k FROM t GROUP BY t.k HAVING MAX(t.v) NOT IN (SELECT u.w FROM u WHERE u.k > t.k AND u.w > 0)",
    "SELECT t.k FROM t GROUP BY t.k HAVING COUNT(*) >= ALL (SELECT COUNT(*) FROM t AS x GROUP BY x.k)",
    "SELECT t.k, (SELECT MIN(u.s) FROM u WHERE u.k >= t.k) AS s, COUNT(*) AS n FROM t GROUP BY t.k",
    "SELECT COUNT(*) AS n, (SELECT COUNT(*) FROM u) AS m FROM t",
    "SELECT COUNT(*) + (SELECT MAX(u.w) FROM u) AS n FROM t WHERE t.v > 100",
    "SELECT t.k, SUM((SELECT COUNT(*) FROM u WHERE u.w = t.v)) AS n FROM t GROUP BY t.k",
    "SELECT (SELECT COUNT(*) FROM u WHERE u.k = t.k) AS n, COUNT(*) AS m FROM t GROUP BY 1",
    "SELECT DISTINCT (SELECT MAX(u.w) FROM u WHERE u.k < t.k) AS n FROM t",
    "SELECT t.k, SUM(t.v) AS n FROM t WHERE t.v NOT IN (SELECT u.k FROM u WHERE u.k > 2) GROUP BY ROLLUP (t.k)",
    "SELECT t.k, (SELECT COUNT(*) FROM u) AS n FROM t WHERE t.v > 100 GROUP BY ROLLUP (t.k)",
]

NESTED = [
    "SELECT t.id FROM t WHERE t.k IN (SELECT u.k FROM u WHERE u.w > (SELECT MIN(x.v) FROM t AS x WHERE x.k = u.k))",
    "SELECT t.id FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.k = t.k "
    "AND NOT EXISTS (SELECT 1 FROM t AS x WHERE x.v = u.w AND x.id <> t.id))",
    "SELECT t.id, (SELECT SUM((SELECT COUNT(*) FROM t AS x WHERE x.v = u.w AND x.k = t.k)) FROM u) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(*) + (SELECT COUNT(*) FROM u AS y WHERE y.w = t.v) FROM u WHERE u.k = t.k) AS n FROM t",
    "SELECT t.id, (SELECT MAX(g.n) FROM (SELECT COUNT(*) AS n FROM u WHERE u.w > t.v GROUP BY u.k) AS g) AS n FROM t",
    "SELECT t.id, (SELECT SUM(g.n) FROM (SELECT COUNT(*) AS n FROM u WHERE u.k = t.k UNION ALL "
    "SELECT 1) AS g) AS n FROM t",
    "SELECT t.id FROM t WHERE t.v IN (SELECT u.w FROM u WHERE u.k = t.k EXCEPT SELECT x.k FROM "
    "t AS x WHERE x.id < t.id)",
    "SELECT t.id, (WITH c AS (SELECT u.w FROM u WHERE u.k = t.k) SELECT COUNT(*) FROM c, c AS "
    "e WHERE c.w < e.w) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(x.id) FROM u LEFT JOIN t AS x ON x.v = u.w AND x.k = t.k) AS n FROM t",
    "SELECT t.id, (SELECT COUNT(*) FROM u FULL JOIN t AS x ON x.id = u.w WHERE COALESCE(x.k, u.k) < t.k) AS n FROM t",
    "SELECT t.id, (SELECT MAX(r.n) FROM (SELECT RANK() OVER (ORDER BY u.w) AS n FROM u WHERE "
    "u.k = t.k) AS r) AS n FROM t",
]

JOINS = [
    "SELECT t.id, u.id AS other, (SELECT COUNT(*) FROM t AS x WHERE x.v BETWEEN t.v AND u.w) "
    "AS n FROM t, u WHERE t.k = u.k",
    "SELECT t.id, (SELECT COUNT(*) FROM t AS x WHERE x.v > u.w OR u.w IS NULL) AS n FROM t LEFT JOIN u ON u.id = t.v",
    "SELECT t.id, u.id AS other FROM t JOIN u ON u.k = t.k AND u.w = (SELECT MAX(y.w) FROM u AS y WHERE y.k = u.k)",
    "SELECT t.id, u.s FROM t LEFT JOIN u ON u.id = (SELECT MIN(y.id) FROM u AS y WHERE y.k = t.k)",
    "SELECT t.id, l.w FROM t, LATERAL (SELECT u.w FROM u WHERE u.k = t.k) AS l",
    "SELECT t.id, l.n, l.top FROM t, LATERAL (SELECT COUNT(*) AS n, MAX(u.w) AS top FROM u WHERE u.k = t.k) AS l",
    "SELECT t.id, l.s FROM t LEFT JOIN LATERAL (SELECT u.s FROM u WHERE u.w > t.v ORDER BY u.id LIMIT 2) AS l ON TRUE",
    "SELECT t.id, l.twice FROM t CROSS JOIN LATERAL (SELECT t.v * 2 AS twice) AS l WHERE l.twice > 2",
]

STATEMENTS = [*VALUES, *TESTS, *GROUPS, *NESTED, *JOINS]

#: These need declared columns.
NAMES = [
    "SELECT ID, T.K FROM t WHERE V > 1",
    "SELECT id, (SELECT COUNT(*) FROM u WHERE w = v) AS n FROM t",
    "SELECT id FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.k = t.k AND w > v AND id > 2)",
    "SELECT v, w FROM t, u WHERE v = w AND s < 'c'",
    "SELECT v AS Top FROM t ORDER BY top DESC NULLS LAST LIMIT 3",
    "SELECT v + 1 AS k FROM t WHERE k = 1",
    "SELECT id, -v AS k FROM t ORDER BY k + 0, id LIMIT 4",
    "SELECT v / 2 AS Half, COUNT(*) AS n FROM t GROUP BY half",
    "SELECT * FROM t ORDER BY 3, 1 LIMIT 4",
    "SELECT DISTINCT * FROM (SELECT k, v FROM t UNION ALL SELECT k, w FROM u) AS x",
    "SELECT * FROM t UNION SELECT id, k, w, 1 FROM u",
    "SELECT * FROM t JOIN u USING (K, ID)",
    "SELECT * FROM t NATURAL FULL JOIN u",
    "SELECT * FROM (SELECT v AS a FROM t) AS x, t NATURAL JOIN (SELECT id, w AS a2 FROM u) AS y WHERE a = 1",
    "SELECT X.*, u.s FROM t AS x JOIN u ON u.id = X.V",
    "SELECT a, x.b, v FROM t AS x (a, b) WHERE b > 1",
    "WITH Halves AS (SELECT id AS N, v FROM t) SELECT n / 2 AS half, V / 2 AS other FROM halves",
    "SELECT (SELECT MAX(w) FROM u WHERE u.k = t.k) / 2 AS half FROM t",
    "SELECT x.n / 2 AS half FROM (SELECT v AS n FROM t UNION ALL SELECT d FROM t) AS x",
    "SELECT id, x.n / 2 AS half FROM t, (VALUES (1), (2.5)) AS x (n) WHERE id = 1",
    "SELECT id FROM t WHERE EXISTS (SELECT 1 FROM GENERATE_SERIES(1, v) AS g (n) WHERE n = k)",
]

#: PostgreSQL refuses all of these. Each has a part of our message.
REFUSED = {
    "SELECT vv FROM t": "t has no column vv: it has id, k, v, d",
    "SELECT idd, COUNT(*) FROM t GROUP BY k": "did you mean id?",
    "SELECT ROWTIME FROM t": "did you mean @time?",
    'SELECT "V" FROM t': "t has no column V",
    "SELECT k FROM t JOIN u ON t.k = u.k": "k is ambiguous: write t.k or u.k",
    "SELECT k FROM t JOIN u USING (k), t AS x": "k is ambiguous",
    "SELECT t.k FROM t AS x": "t is called x here",
    "SELECT z.k FROM t": "FROM names no table z",
    "SELECT (SELECT MAX(ww) FROM u) FROM t": "u has no column ww",
    "SELECT id FROM t WHERE EXISTS (SELECT nope FROM u)": "has no column nope",
    "SELECT 1 FROM t, (SELECT w FROM u WHERE u.k = t.k) AS x": "only after LATERAL",
    "SELECT (SELECT k, w FROM u WHERE u.id = t.id) FROM t": "exactly one column",
    "SELECT id FROM t WHERE (k, v) IN (SELECT w FROM u)": "exactly 2 columns",
    "SELECT k, (SELECT COUNT(*) FROM u WHERE w = v) FROM t GROUP BY k": "v must appear in GROUP BY",
    "SELECT v FROM t UNION SELECT s FROM u": "no common type",
}
