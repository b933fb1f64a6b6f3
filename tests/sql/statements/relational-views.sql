-- Views that combine relations, and whose rows change.

-- duckdb: SELECT u.plan, sum(o.amount) AS revenue FROM orders o JOIN users u ON u.id = o.customer_id GROUP BY u.plan
SELECT u.plan, sum(o.amount) AS revenue FROM orders o JOIN users u ON u.id = o.customer_id WITHIN (INTERVAL 1 HOUR) GROUP BY u.plan;
SELECT t.orders, count(*) AS events FROM events e JOIN customer_totals t ON t.customer_id = e.user_id GROUP BY t.orders;
SELECT t.customer_id, s.country, s.status FROM customer_totals t JOIN sales s ON s.orders = t.orders;
SELECT a.who, a.orders, b.events FROM (SELECT customer_id AS who, count(*) AS orders FROM orders GROUP BY 1) a FULL JOIN (SELECT user_id AS who, count(*) AS events FROM events GROUP BY 1) b ON a.who = b.who;
SELECT avg(n) AS mean, max(n) AS top, min(n) AS bottom FROM (SELECT customer_id, count(*) AS n FROM orders GROUP BY customer_id) t;
SELECT n, count(*) AS customers FROM (SELECT customer_id, count(*) AS n FROM orders GROUP BY customer_id) t GROUP BY n;
SELECT country, sum(revenue) AS revenue, count(DISTINCT status) AS statuses FROM sales GROUP BY country;
SELECT customer_id, revenue FROM customer_totals WHERE revenue > 100;
WITH paid AS (SELECT * FROM orders WHERE status = 'paid') SELECT country, count(*) AS n FROM paid GROUP BY country;
SELECT who, count(*) AS n FROM (SELECT customer_id AS who FROM orders UNION ALL SELECT user_id FROM events) t GROUP BY who;
SELECT 'order' AS kind, count(*) AS n FROM orders UNION ALL SELECT 'user', count(*) FROM users;
SELECT tag, count(*) AS n FROM orders, UNNEST(tags) AS t(tag) GROUP BY tag;
SELECT * FROM orders QUALIFY row_number() OVER (PARTITION BY customer_id ORDER BY created_at DESC) = 1;
SELECT country, id, n FROM (SELECT *, row_number() OVER (PARTITION BY country ORDER BY amount DESC NULLS LAST) AS n FROM orders) t WHERE n <= 2;
SELECT id, quantity FROM orders QUALIFY rank() OVER (ORDER BY quantity DESC NULLS LAST) <= 7;
SELECT sensor_id, temperature FROM readings QUALIFY row_number() OVER (PARTITION BY sensor_id ORDER BY temperature, id) = 1;
SELECT customer_id, rank() OVER (ORDER BY revenue DESC NULLS LAST) AS position FROM customer_totals;
SELECT url, count(*) AS hits FROM events GROUP BY url QUALIFY row_number() OVER (ORDER BY count(*) DESC, url) <= 3;
SELECT status, count(*) AS customers FROM (SELECT * FROM orders QUALIFY row_number() OVER (PARTITION BY customer_id ORDER BY created_at DESC) = 1) latest GROUP BY status;
