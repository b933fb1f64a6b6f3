-- Statements that combine relations or read stored records. Each reads what the streams and views hold, and ends.

SELECT o.id, u.name FROM orders o JOIN users u ON u.id = o.customer_id;
SELECT o.id, u.name FROM orders o LEFT JOIN users u ON u.id = o.customer_id;
SELECT o.id, u.name FROM orders o FULL OUTER JOIN users u ON u.id = o.customer_id;
SELECT id, amount, name FROM orders JOIN users USING (id);
SELECT o.id FROM orders o, users u WHERE u.id = o.customer_id;
SELECT u.plan, sum(o.amount) AS revenue FROM orders o INNER JOIN users u ON u.id = o.customer_id GROUP BY u.plan;
SELECT c.customer_id, s.country FROM customer_totals c CROSS JOIN sales s;
SELECT id FROM orders WHERE customer_id IN (SELECT id FROM users WHERE active);
SELECT id FROM users u WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.customer_id = u.id);
SELECT id FROM orders WHERE amount > (SELECT avg(amount) FROM orders);
SELECT id FROM orders WHERE customer_id = ANY (SELECT id FROM users);
SELECT customer_id, revenue / (SELECT sum(revenue) FROM customer_totals) AS share FROM customer_totals;
SELECT avg(n) FROM (SELECT customer_id, count(*) AS n FROM orders GROUP BY customer_id) t;
SELECT * FROM (VALUES (1, 'a'), (2, 'b')) AS t(id, name);
WITH paid AS (SELECT * FROM orders WHERE status = 'paid') SELECT count(*) FROM paid;
-- refused: WITH RECURSIVE is not supported
-- listed: `WITH RECURSIVE`
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3) SELECT i FROM n;
SELECT id FROM orders UNION ALL SELECT id FROM events;
SELECT customer_id FROM orders UNION SELECT user_id FROM events;
SELECT id FROM users EXCEPT SELECT customer_id FROM orders;
SELECT id FROM users INTERSECT SELECT customer_id FROM orders;
SELECT id, unnest(tags) AS tag FROM orders;
SELECT id, tag FROM orders CROSS JOIN UNNEST(tags) AS t(tag);
SELECT id, tag FROM orders, UNNEST(tags) AS t(tag);
SELECT * FROM generate_series(1, 3);
SELECT id, row_number() OVER (PARTITION BY customer_id ORDER BY created_at) AS n FROM orders;
SELECT id, temperature - lag(temperature) OVER (PARTITION BY sensor_id ORDER BY ts) AS change FROM readings;
SELECT id, sum(amount) OVER (ORDER BY created_at ROWS BETWEEN 2 PRECEDING AND CURRENT ROW) AS recent FROM orders;
SELECT customer_id, rank() OVER (ORDER BY revenue DESC) AS position FROM customer_totals;
SELECT id, avg(humidity) OVER w AS mean FROM readings WINDOW w AS (PARTITION BY sensor_id);
SELECT * FROM orders QUALIFY row_number() OVER (PARTITION BY customer_id ORDER BY created_at DESC) = 1;
SELECT * FROM orders;
SELECT * FROM orders ORDER BY created_at DESC LIMIT 10;
SELECT count(*) FROM orders;
SELECT status, count(*) FROM orders GROUP BY status;

-- Stored records.
SELECT * FROM users LIMIT 3;
SELECT id, amount FROM orders WHERE status = 'paid' ORDER BY amount DESC LIMIT 3 OFFSET 1;
SELECT id FROM orders ORDER BY country NULLS FIRST, amount DESC NULLS LAST, id;
SELECT id, amount * quantity AS total FROM orders ORDER BY total, id FETCH FIRST 5 ROWS ONLY;
SELECT id FROM orders LIMIT 0;
SELECT DISTINCT country FROM orders ORDER BY 1;
SELECT DISTINCT ON (customer_id) customer_id, id, amount FROM orders ORDER BY customer_id, created_at DESC;
SELECT count(*) AS n, sum(amount) AS revenue, max(id) AS newest FROM orders WHERE id > 1000;
SELECT status, count(*) AS n FROM orders GROUP BY status ORDER BY n DESC, status;
SELECT customer_id, sum(amount) AS spent FROM orders GROUP BY customer_id HAVING count(*) > 1 ORDER BY sum(amount) DESC LIMIT 3;
SELECT country FROM orders GROUP BY country ORDER BY max(amount) DESC;
SELECT date_trunc('month', created_at) AS month, count(DISTINCT customer_id) AS buyers FROM orders GROUP BY 1 ORDER BY 1;
SELECT o.* FROM orders o WHERE o.shipping->>'city' = 'Austin';

-- Joins.
SELECT o.id, u.name FROM orders o RIGHT JOIN users u ON u.id = o.customer_id;
SELECT orders.id, users.email FROM orders JOIN users ON users.id = orders.customer_id WHERE users.active;
SELECT name, amount FROM orders o JOIN users u ON u.id = o.customer_id WHERE amount > 100 ORDER BY amount;
SELECT u.id, u.name FROM users u LEFT JOIN orders o ON o.customer_id = u.id WHERE o.id IS NULL;
SELECT u.id, count(o.id) AS orders, coalesce(sum(o.amount), 0) AS spent FROM users u LEFT JOIN orders o ON o.customer_id = u.id GROUP BY u.id ORDER BY u.id;
SELECT u.id, o.id AS order_id FROM users u LEFT JOIN orders o ON o.customer_id = u.id AND o.status = 'paid';
SELECT u.id, o.id AS order_id FROM users u LEFT JOIN orders o ON o.customer_id = u.id AND u.plan = 'pro';
SELECT u.id, o.id AS order_id FROM users u LEFT JOIN orders o ON o.customer_id = u.id WHERE o.status = 'paid';
SELECT u.id, o.id AS order_id FROM users u FULL JOIN orders o ON o.customer_id = u.id AND o.amount > 100 WHERE coalesce(u.age, 99) > 30;
SELECT id, name, amount FROM users FULL JOIN orders USING (id);
SELECT id, name, amount FROM users RIGHT JOIN orders USING (id);
SELECT * FROM users JOIN readings USING (id);
SELECT u.*, o.amount FROM users u JOIN orders o ON o.customer_id = u.id WHERE o.id = 4;
SELECT a.id, b.id AS later FROM orders a JOIN orders b ON a.customer_id = b.customer_id AND a.id < b.id;
SELECT a.id, b.id AS older FROM users a JOIN users b ON a.age < b.age;
SELECT o.id, e.id AS event_id FROM orders o JOIN events e ON o.customer_id = e.user_id OR o.id = e.id;
SELECT a.id, b.id AS other FROM orders a JOIN orders b ON a.coupon IS NOT DISTINCT FROM b.coupon AND a.id + 1 = b.id;
SELECT a.id, b.id AS other FROM users a JOIN users b ON lower(split_part(a.email, '@', 2)) = lower(split_part(b.email, '@', 2)) AND a.id <> b.id;
SELECT u.name, o.id, e.event_type FROM users u JOIN orders o ON o.customer_id = u.id JOIN events e ON e.user_id = u.id WHERE o.amount > 500;
SELECT u.id, count(DISTINCT o.id) AS orders, count(DISTINCT e.id) AS events FROM users u LEFT JOIN orders o ON o.customer_id = u.id LEFT JOIN events e ON e.user_id = u.id GROUP BY 1;
SELECT u.name, o.id, e.id AS event_id FROM users u, orders o, events e WHERE o.customer_id = u.id AND e.user_id = u.id AND e.status_code = 404;
SELECT a.id, b.id AS next FROM events a JOIN events b ON a.user_id = b.user_id AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '30 minutes' AND a.id <> b.id;
SELECT u.name, t.revenue FROM users u JOIN customer_totals t ON t.customer_id = u.id ORDER BY t.revenue DESC NULLS LAST LIMIT 3;
SELECT o.id, o.amount / s.revenue AS share FROM orders o JOIN sales s USING (country, status) WHERE s.revenue > 0;
SELECT o.id, c.name FROM orders o JOIN (VALUES ('DE', 'Germany'), ('FR', 'France')) AS c(code, name) ON c.code = o.country;
SELECT o.id, o.shipping->>'city' AS city, u.name FROM orders o JOIN users u ON u.id = o.customer_id WHERE o.shipping->>'zip' = '10115';
-- refused: NATURAL JOIN needs the columns of users
-- listed: `NATURAL JOIN` with an undeclared stream
SELECT id, name, amount FROM users NATURAL JOIN orders;
SELECT u.id, latest.amount FROM users u, LATERAL (SELECT amount FROM orders o WHERE o.customer_id = u.id ORDER BY created_at DESC LIMIT 1) latest;

-- Subqueries and WITH.
SELECT id, total FROM (SELECT id, amount * quantity AS total FROM orders) o WHERE total > 500;
SELECT * FROM (SELECT id, amount FROM orders ORDER BY amount DESC NULLS LAST LIMIT 5) top ORDER BY id;
SELECT count(*) FROM (SELECT DISTINCT country, status FROM orders);
SELECT n, count(*) AS customers FROM (SELECT customer_id, count(*) FROM orders GROUP BY 1) AS t(customer, n) GROUP BY n;
SELECT o.id FROM orders o JOIN (SELECT customer_id, max(amount) AS top FROM orders GROUP BY customer_id) m ON m.customer_id = o.customer_id AND m.top = o.amount;
WITH spent AS (SELECT customer_id, sum(amount) AS total FROM orders GROUP BY 1), big AS (SELECT * FROM spent WHERE total > 200) SELECT u.name, big.total FROM big JOIN users u ON u.id = big.customer_id;
WITH totals AS (SELECT country, sum(quantity) AS units FROM orders GROUP BY 1) SELECT a.country, b.country AS smaller FROM totals a JOIN totals b ON a.units > b.units;
WITH limits(low, high) AS (VALUES (10, 100)) SELECT id FROM orders, limits WHERE amount BETWEEN low AND high;
WITH orders AS (SELECT id FROM orders WHERE id < 4) SELECT * FROM orders;
WITH overall AS (SELECT avg(amount) AS mean FROM orders) SELECT id, amount - mean AS above FROM orders CROSS JOIN overall;
SELECT id FROM users WHERE id NOT IN (SELECT customer_id FROM orders);
SELECT id FROM users WHERE id NOT IN (SELECT customer_id FROM orders WHERE customer_id IS NOT NULL);
SELECT id FROM users u WHERE EXISTS (SELECT 1 FROM orders o WHERE o.customer_id = u.id AND o.amount > 300);
SELECT id, (SELECT count(*) FROM orders o WHERE o.customer_id = u.id) AS orders FROM users u;
SELECT id FROM orders o WHERE amount = (SELECT max(amount) FROM orders p WHERE p.country = o.country);
SELECT country FROM orders GROUP BY country HAVING sum(amount) > (SELECT sum(amount) / 4 FROM orders);
-- differs: Names in a subquery
-- ours: SELECT id FROM users WHERE false
SELECT id FROM users WHERE EXISTS (SELECT 1 FROM orders WHERE amount > age * 30);
SELECT (SELECT count(*) FROM orders) AS orders, (SELECT count(*) FROM users) AS users;

-- Set operations.
SELECT 'order' AS kind, count(*) AS n FROM orders UNION ALL SELECT 'user', count(*) FROM users ORDER BY kind;
SELECT id, amount AS value FROM orders UNION ALL SELECT id, temperature FROM readings ORDER BY value DESC NULLS LAST LIMIT 20;
(SELECT id FROM orders ORDER BY amount DESC NULLS LAST LIMIT 2) UNION ALL (SELECT id FROM orders ORDER BY amount LIMIT 2);
SELECT country FROM orders UNION SELECT country FROM sales UNION SELECT 'CH';
SELECT who, count(*) AS n FROM (SELECT customer_id AS who FROM orders UNION ALL SELECT user_id FROM events) t GROUP BY who;
SELECT 1 AS n UNION ALL SELECT 2;
-- refused: VALUES is supported only in
-- listed: `VALUES` as a statement
VALUES (1, 'a'), (2, 'b');

-- UNNEST.
SELECT tag, count(*) AS n FROM orders, UNNEST(tags) AS t(tag) GROUP BY tag ORDER BY n DESC, tag;
SELECT o.id, t.tag FROM orders o LEFT JOIN UNNEST(o.tags) AS t(tag) ON true;
SELECT id, tag, n FROM orders, UNNEST(tags) WITH ORDINALITY AS t(tag, n);
SELECT id, word FROM users, UNNEST(string_to_array(bio, ' ')) AS w(word) WHERE word <> '';
SELECT n * n AS square FROM UNNEST([1, 2, 3]) AS t(n);
SELECT u.name, t.tag FROM orders o CROSS JOIN UNNEST(o.tags) AS t(tag) JOIN users u ON u.id = o.customer_id;
SELECT n, count(o.id) AS orders FROM generate_series(1, 5) AS s(n) LEFT JOIN orders o ON o.quantity = s.n GROUP BY n;

-- Window functions.
SELECT id, rank() OVER (ORDER BY quantity) AS r, dense_rank() OVER (ORDER BY quantity) AS d FROM orders;
SELECT id, sum(amount) OVER (PARTITION BY customer_id ORDER BY created_at) AS running FROM orders;
SELECT id, sum(quantity) OVER (ORDER BY country) AS running FROM orders;
SELECT id, amount / sum(amount) OVER (PARTITION BY country) AS share, count(*) OVER () AS total FROM orders;
SELECT id, lead(id) OVER w AS next, lag(id, 2, 0) OVER w AS earlier FROM events WINDOW w AS (PARTITION BY user_id ORDER BY ts);
SELECT id, first_value(temperature) OVER w AS first, last_value(temperature) OVER w AS last FROM readings WINDOW w AS (PARTITION BY sensor_id ORDER BY ts);
SELECT id, avg(humidity) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) AS smooth FROM readings;
SELECT id, max(amount) OVER (ORDER BY id ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) AS remaining FROM orders;
SELECT id, count(*) OVER (ORDER BY ts RANGE BETWEEN INTERVAL '10 minutes' PRECEDING AND CURRENT ROW) AS recent FROM events;
SELECT id, count(*) FILTER (WHERE status = 'paid') OVER (ORDER BY id) AS paid FROM orders;
SELECT country, sum(amount) AS revenue, rank() OVER (ORDER BY sum(amount) DESC) AS position FROM orders GROUP BY country;
SELECT status, 100.0 * count(*) / sum(count(*)) OVER () AS percent FROM orders GROUP BY status;
SELECT id, country FROM (SELECT *, row_number() OVER (PARTITION BY country ORDER BY amount DESC NULLS LAST) AS n FROM orders) t WHERE n <= 2;
SELECT id FROM (SELECT id, row_number() OVER (ORDER BY id DESC) AS n FROM orders) t WHERE n BETWEEN 3 AND 5;
SELECT id, row_number() OVER (ORDER BY id DESC) AS a, row_number() OVER (PARTITION BY status ORDER BY id) AS b FROM orders ORDER BY a LIMIT 5;
SELECT id, ntile(4) OVER (ORDER BY id) AS quartile FROM orders;
-- refused: PERCENT_RANK is not supported
-- listed: `PERCENT_RANK`, `NTH_VALUE`
SELECT id, percent_rank() OVER (ORDER BY quantity) AS p FROM orders;
-- refused: expected a constant interval
-- listed: `RANGE` with a number
SELECT id, count(*) OVER (ORDER BY age RANGE 10 PRECEDING) AS near FROM users;
