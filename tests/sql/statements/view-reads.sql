-- Reads of the views in tables/views.sql. With ORDER BY, the order of the rows counts.

SELECT * FROM customer_totals;
SELECT * FROM customer_totals WHERE customer_id = 2;
SELECT revenue FROM customer_totals WHERE customer_id = 999;
SELECT * FROM customer_totals WHERE customer_id IN (1, 3, 5);
SELECT * FROM customer_totals WHERE customer_id IS NULL;
SELECT * FROM sales WHERE country = 'US' AND status = 'paid';
SELECT s.country, s.revenue FROM sales s WHERE s.revenue > 100;
SELECT customer_id FROM customer_totals WHERE last_order < '2024-04-01';
SELECT customer_id FROM customer_totals WHERE last_order < now() - INTERVAL '90 days';
SELECT url, hits FROM page_stats WHERE url LIKE '%shop%';
SELECT customer_id, round(revenue / orders, 2) AS average FROM customer_totals;
SELECT customer_id, CASE WHEN orders > 2 THEN 'loyal' ELSE 'new' END AS segment FROM customer_totals;
SELECT * FROM customer_totals ORDER BY customer_id;
SELECT * FROM customer_totals ORDER BY revenue DESC LIMIT 3;
SELECT customer_id, revenue FROM customer_totals WHERE revenue IS NOT NULL ORDER BY revenue DESC LIMIT 3;
SELECT customer_id FROM customer_totals ORDER BY revenue DESC NULLS LAST, customer_id LIMIT 5;
SELECT customer_id FROM customer_totals ORDER BY customer_id NULLS FIRST;
SELECT customer_id, orders FROM customer_totals ORDER BY 2 DESC, 1;
SELECT customer_id FROM customer_totals ORDER BY last_order DESC LIMIT 1;
SELECT customer_id FROM customer_totals ORDER BY customer_id LIMIT 3 OFFSET 3;
SELECT customer_id FROM customer_totals ORDER BY customer_id OFFSET 2 ROWS FETCH NEXT 2 ROWS ONLY;
SELECT customer_id FROM customer_totals ORDER BY customer_id FETCH FIRST 1 ROW ONLY;
SELECT customer_id FROM customer_totals WHERE customer_id > 2 ORDER BY customer_id ASC LIMIT 2;
SELECT country, status FROM sales WHERE (country, status) > ('DE', 'refunded') ORDER BY country, status LIMIT 3;
SELECT * FROM customer_totals LIMIT 0;
SELECT 1 FROM sales WHERE country = 'US' LIMIT 1;
SELECT url, hits * 1.0 / visitors AS depth FROM page_stats ORDER BY depth DESC, url;
SELECT url FROM page_stats ORDER BY length(url), url;
SELECT country, status FROM sales ORDER BY CASE status WHEN 'pending' THEN 0 WHEN 'paid' THEN 1 ELSE 2 END, country, status;
SELECT url FROM page_stats ORDER BY lower(url) DESC;
SELECT DISTINCT country FROM sales;
SELECT DISTINCT status FROM sales WHERE status IS NOT NULL ORDER BY status;
SELECT DISTINCT ON (country) country, status, revenue FROM sales WHERE revenue IS NOT NULL ORDER BY country, revenue DESC;
SELECT count(*) FROM customer_totals;
SELECT count(*) AS n, sum(revenue) AS total FROM sales WHERE country = 'XX';
SELECT sum(revenue) AS revenue, sum(orders) AS orders FROM sales;
SELECT avg(revenue) AS mean, max(revenue) AS best, min(last_order) AS oldest FROM customer_totals;
SELECT count(DISTINCT country) AS countries FROM sales;
SELECT median(revenue) AS median FROM customer_totals;
SELECT sum(avg_ms * hits) / sum(hits) AS weighted FROM page_stats;
SELECT country, sum(revenue) AS revenue FROM sales GROUP BY country;
SELECT country, sum(revenue) AS revenue FROM sales GROUP BY country ORDER BY revenue DESC LIMIT 3;
SELECT status, sum(orders) AS n FROM sales GROUP BY 1 ORDER BY 2 DESC, 1;
SELECT country FROM sales GROUP BY country ORDER BY sum(revenue) DESC;
SELECT country, sum(units) AS units FROM sales GROUP BY country HAVING sum(units) > 5 ORDER BY country;
SELECT orders, count(*) AS customers FROM customer_totals GROUP BY orders ORDER BY orders;
SELECT country, sum(revenue) FILTER (WHERE status = 'paid') AS paid, sum(revenue) FILTER (WHERE status = 'shipped') AS shipped FROM sales GROUP BY country;
SELECT country, string_agg(status, ', ' ORDER BY status) AS statuses FROM sales GROUP BY country;
SELECT date_trunc('quarter', last_order) AS quarter, count(*) AS customers FROM customer_totals GROUP BY 1 ORDER BY 1;

-- Mixed
SELECT customer_id AS id, revenue AS total FROM customer_totals WHERE orders >= 2 ORDER BY total DESC LIMIT 10;
SELECT t.* FROM customer_totals t ORDER BY t.orders DESC, t.customer_id LIMIT 5;
SELECT coalesce(country, 'n/a') AS country, round(sum(revenue), 2) AS revenue FROM sales GROUP BY 1 ORDER BY 1;
SELECT count(*) > 0 AS found FROM sales WHERE country = 'JP';
SELECT count(*) FILTER (WHERE orders > 1) * 100.0 / count(*) AS repeat_rate FROM customer_totals;
SELECT url FROM page_stats WHERE avg_ms > 1000 OR visitors < 2 ORDER BY hits DESC, url LIMIT 20 OFFSET 0;
SELECT country, status FROM sales ORDER BY revenue IS NULL, revenue DESC, country;
SELECT customer_id, last_order::date AS day FROM customer_totals ORDER BY day, customer_id;
SELECT array_agg(customer_id ORDER BY revenue DESC) AS ranking FROM customer_totals WHERE revenue > 0;
-- refused: has no column ALL
-- listed: `ORDER BY ALL`
SELECT country, units FROM sales WHERE status = 'paid' ORDER BY ALL;
SELECT * FROM sales WHERE country = ANY (ARRAY['DE', 'FR']) ORDER BY country, status;
SELECT max(revenue) - min(revenue) AS range FROM customer_totals;
