-- Statements that combine relations or read stored records. The server does not run them, and must name the construct.

-- refused: joins are not supported
-- listed: Joins
SELECT o.id, u.name FROM orders o JOIN users u ON u.id = o.customer_id;
-- refused: joins are not supported
-- listed: Joins
SELECT o.id, u.name FROM orders o LEFT JOIN users u ON u.id = o.customer_id;
-- refused: joins are not supported
-- listed: Joins
SELECT o.id, u.name FROM orders o FULL OUTER JOIN users u ON u.id = o.customer_id;
-- refused: joins are not supported
-- listed: Joins
SELECT id, amount, name FROM orders JOIN users USING (id);
-- refused: joins are not supported
-- listed: Joins
SELECT o.id FROM orders o, users u WHERE u.id = o.customer_id;
-- refused: joins are not supported
-- listed: Joins
SELECT u.plan, sum(o.amount) AS revenue FROM orders o INNER JOIN users u ON u.id = o.customer_id GROUP BY u.plan;
-- refused: joins are not supported
-- listed: Joins
SELECT c.customer_id, s.country FROM customer_totals c CROSS JOIN sales s;
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT id FROM orders WHERE customer_id IN (SELECT id FROM users WHERE active);
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT id FROM users u WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.customer_id = u.id);
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT id FROM orders WHERE amount > (SELECT avg(amount) FROM orders);
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT id FROM orders WHERE customer_id = ANY (SELECT id FROM users);
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT customer_id, revenue / (SELECT sum(revenue) FROM customer_totals) AS share FROM customer_totals;
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT avg(n) FROM (SELECT customer_id, count(*) AS n FROM orders GROUP BY customer_id) t;
-- refused: subqueries are not supported
-- listed: Subqueries, `WITH`
SELECT * FROM (VALUES (1, 'a'), (2, 'b')) AS t(id, name);
-- refused: WITH queries are not supported
-- listed: Subqueries, `WITH`
WITH paid AS (SELECT * FROM orders WHERE status = 'paid') SELECT count(*) FROM paid;
-- refused: WITH queries are not supported
-- listed: Subqueries, `WITH`
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3) SELECT i FROM n;
-- refused: UNION is not supported
-- listed: `UNION`, `INTERSECT`, `EXCEPT`
SELECT id FROM orders UNION ALL SELECT id FROM events;
-- refused: UNION is not supported
-- listed: `UNION`, `INTERSECT`, `EXCEPT`
SELECT customer_id FROM orders UNION SELECT user_id FROM events;
-- refused: INTERSECT and EXCEPT are not supported
-- listed: `UNION`, `INTERSECT`, `EXCEPT`
SELECT id FROM users EXCEPT SELECT customer_id FROM orders;
-- refused: INTERSECT and EXCEPT are not supported
-- listed: `UNION`, `INTERSECT`, `EXCEPT`
SELECT id FROM users INTERSECT SELECT customer_id FROM orders;
-- refused: UNNEST
-- listed: `UNNEST`, table functions
SELECT id, unnest(tags) AS tag FROM orders;
-- refused: UNNEST
-- listed: `UNNEST`, table functions
SELECT id, tag FROM orders CROSS JOIN UNNEST(tags) AS t(tag);
-- refused: UNNEST
-- listed: `UNNEST`, table functions
SELECT id, tag FROM orders, UNNEST(tags) AS t(tag);
-- refused: generate_series(…) is not supported
-- listed: `UNNEST`, table functions
SELECT * FROM generate_series(1, 3);
-- refused: with OVER is not supported
-- listed: `OVER`, `QUALIFY`
SELECT id, row_number() OVER (PARTITION BY customer_id ORDER BY created_at) AS n FROM orders;
-- refused: with OVER is not supported
-- listed: `OVER`, `QUALIFY`
SELECT id, temperature - lag(temperature) OVER (PARTITION BY sensor_id ORDER BY ts) AS change FROM readings;
-- refused: with OVER is not supported
-- listed: `OVER`, `QUALIFY`
SELECT id, sum(amount) OVER (ORDER BY created_at ROWS BETWEEN 2 PRECEDING AND CURRENT ROW) AS recent FROM orders;
-- refused: with OVER is not supported
-- listed: `OVER`, `QUALIFY`
SELECT customer_id, rank() OVER (ORDER BY revenue DESC) AS position FROM customer_totals;
-- refused: named windows are not supported
-- listed: `OVER`, `QUALIFY`
SELECT id, avg(humidity) OVER w AS mean FROM readings WINDOW w AS (PARTITION BY sensor_id);
-- refused: QUALIFY is not supported
-- listed: `OVER`, `QUALIFY`
SELECT * FROM orders QUALIFY row_number() OVER (PARTITION BY customer_id ORDER BY created_at DESC) = 1;
-- refused: is a stream: end the statement with EMIT CHANGES
-- listed: `SELECT` over the stored records of a stream
SELECT * FROM orders;
-- refused: is a stream: end the statement with EMIT CHANGES
-- listed: `SELECT` over the stored records of a stream
SELECT * FROM orders ORDER BY created_at DESC LIMIT 10;
-- refused: is a stream: end the statement with EMIT CHANGES
-- listed: `SELECT` over the stored records of a stream
SELECT count(*) FROM orders;
-- refused: is a stream: end the statement with EMIT CHANGES
-- listed: `SELECT` over the stored records of a stream
SELECT status, count(*) FROM orders GROUP BY status;
