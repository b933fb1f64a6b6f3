-- Continuous queries that combine relations, and whose results are only added.

SELECT o.id, u.name FROM orders o JOIN users u ON u.id = o.customer_id AND o.created_at BETWEEN u.signed_up_at AND u.signed_up_at + INTERVAL '400 days';
SELECT a.id, b.id AS next FROM events a JOIN events b ON a.user_id = b.user_id AND b.ts > a.ts AND b.ts <= a.ts + INTERVAL '30 minutes';
SELECT a.id, b.id AS next FROM events a, events b WHERE a.user_id = b.user_id AND a.ts BETWEEN b.ts - INTERVAL '1 hour' AND b.ts AND a.event_type = 'click';
-- duckdb: SELECT o.id, u.name FROM orders o JOIN users u ON u.id = o.customer_id
SELECT o.id, u.name FROM orders o JOIN users u ON u.id = o.customer_id WITHIN (INTERVAL 1 HOUR);
-- duckdb: SELECT id, amount, name FROM orders JOIN users USING (id)
SELECT id, amount, name FROM orders JOIN users USING (id) WITHIN (INTERVAL '1' HOUR);
-- refused: add WITHIN
-- listed: A continuous join of two streams without an interval
SELECT o.id, u.name FROM orders o JOIN users u ON u.id = o.customer_id;
SELECT o.id, t.revenue FROM orders o JOIN customer_totals t ON t.customer_id = o.customer_id;
SELECT u.id, coalesce(t.orders, 0) AS orders FROM users u LEFT JOIN customer_totals t ON t.customer_id = u.id;
SELECT id, revenue FROM orders JOIN sales USING (country, status) WHERE amount > 50;
SELECT o.id, t.orders, s.units FROM orders o JOIN customer_totals t USING (customer_id) LEFT JOIN sales s ON s.country = o.country AND s.status = 'paid';
SELECT o.id, c.name FROM orders o LEFT JOIN (VALUES ('DE', 'Germany'), ('FR', 'France')) AS c(code, name) ON c.code = o.country;
SELECT id FROM users WHERE id IN (SELECT customer_id FROM customer_totals WHERE revenue > 200);
SELECT id, total FROM (SELECT id, amount * quantity AS total FROM orders) o WHERE total > 500;
WITH paid AS (SELECT * FROM orders WHERE status = 'paid') SELECT id, upper(country) AS country FROM paid;
SELECT id, 'order' AS kind FROM orders UNION ALL SELECT id, event_type FROM events;
SELECT customer_id FROM orders UNION SELECT user_id FROM events;
WITH big AS (SELECT id, amount FROM orders WHERE amount > 100) SELECT id, amount FROM big UNION ALL SELECT id, -amount FROM big;
SELECT id, unnest(tags) AS tag FROM orders;
SELECT id, tag, n FROM orders CROSS JOIN UNNEST(tags) WITH ORDINALITY AS t(tag, n) WHERE tag <> 'sale';
-- duckdb: SELECT id, item->>'sku' AS sku, item->'qty' AS qty FROM events, UNNEST((payload->'items')::JSON[]) AS t(item)
SELECT id, item->>'sku' AS sku, item->'qty' AS qty FROM events, UNNEST(payload->'items') AS t(item);
-- duckdb: SELECT id, temperature - lag(temperature) OVER (PARTITION BY sensor_id ORDER BY id) AS change FROM readings
SELECT id, temperature - lag(temperature) OVER (PARTITION BY sensor_id ORDER BY @time) AS change FROM readings;
-- duckdb: SELECT id, sum(quantity) OVER (PARTITION BY country ORDER BY id ROWS 2 PRECEDING) AS recent FROM orders
SELECT id, sum(quantity) OVER (PARTITION BY country ORDER BY @time ROWS 2 PRECEDING) AS recent FROM orders;
-- duckdb: SELECT id, user_id FROM events QUALIFY row_number() OVER (PARTITION BY user_id ORDER BY id) = 1
SELECT id, user_id FROM events QUALIFY row_number() OVER (PARTITION BY user_id ORDER BY @time) = 1;
