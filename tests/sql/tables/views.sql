-- The views that statements/view-reads.sql reads.
CREATE VIEW customer_totals AS SELECT customer_id, count(*) AS orders, sum(amount) AS revenue, max(created_at) AS last_order FROM orders GROUP BY customer_id;
CREATE VIEW sales AS SELECT country, status, count(*) AS orders, sum(amount) AS revenue, sum(quantity) AS units FROM orders GROUP BY country, status;
CREATE VIEW page_stats AS SELECT url, count(*) AS hits, count(DISTINCT user_id) AS visitors, avg(duration_ms) AS avg_ms FROM events GROUP BY url;
