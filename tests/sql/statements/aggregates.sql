-- Aggregates over a stream. Each statement becomes a view.

SELECT count(*) FROM orders;
SELECT COUNT(1) AS n FROM orders;
SELECT count(*) AS total, count(shipped_at) AS shipped FROM orders;
SELECT count(DISTINCT customer_id) AS customers FROM orders;
SELECT count(DISTINCT (country, status)) AS pairs FROM orders;
SELECT sum(amount) AS total, avg(amount) AS mean, min(amount) AS low, max(amount) AS high FROM orders;
SELECT sum(amount * quantity) AS revenue FROM orders WHERE status <> 'cancelled';
SELECT count(*) AS n, sum(amount) AS total FROM orders WHERE country = 'XX';
SELECT coalesce(sum(amount), 0) AS total FROM orders WHERE status = 'refunded';
SELECT min(created_at) AS first_order, max(created_at) AS last_order FROM orders;
SELECT max(ts) - min(ts) AS span FROM events;
SELECT min(name) AS first_name, max(name) AS last_name FROM users;
SELECT sum(DISTINCT quantity) AS a, avg(DISTINCT quantity) AS b FROM orders;
SELECT status, count(*) FROM orders GROUP BY status;
SELECT status, count(*) AS count FROM orders GROUP BY 1;
SELECT country, status, sum(amount) AS revenue FROM orders GROUP BY 1, 2;
SELECT country, status, count(*) AS n FROM orders GROUP BY country, status;
SELECT country, count(*) AS n FROM orders GROUP BY ALL;
SELECT o.country, sum(o.amount) AS revenue FROM orders o GROUP BY o.country;
SELECT country FROM orders GROUP BY country;
SELECT count(*) AS n FROM orders GROUP BY country;
SELECT DISTINCT country FROM orders;
SELECT DISTINCT user_id, event_type FROM events WHERE user_id IS NOT NULL;
SELECT customer_id, count(*) AS n FROM orders GROUP BY customer_id HAVING count(*) > 1;
SELECT customer_id, sum(amount) AS spent FROM orders GROUP BY customer_id HAVING spent > 200;
SELECT customer_id FROM orders GROUP BY customer_id HAVING sum(amount) > 100 AND max(quantity) >= 5;
SELECT user_id FROM events GROUP BY user_id HAVING count(DISTINCT ip) > 2;
SELECT country, round(avg(amount), 2) AS average FROM orders GROUP BY country;
SELECT country, round(avg(amount)::numeric, 1) AS average FROM orders GROUP BY country;
SELECT country, sum(amount::decimal(12, 2)) AS revenue FROM orders GROUP BY country;
SELECT country, sum(amount) / count(*) AS per_order FROM orders GROUP BY country;
SELECT country, sum(amount) / nullif(sum(quantity), 0) AS per_unit FROM orders GROUP BY country;
SELECT country, avg(quantity) AS units FROM orders GROUP BY country;
SELECT coalesce(country, 'unknown') AS country, count(*) AS n FROM orders GROUP BY coalesce(country, 'unknown');
SELECT upper(status) AS status, count(*) AS n FROM orders GROUP BY status;
SELECT country, sum(CASE WHEN status = 'paid' THEN amount ELSE 0 END) AS paid FROM orders GROUP BY country;
SELECT country, count(CASE WHEN is_gift THEN 1 END) AS gifts FROM orders GROUP BY country;
SELECT country, count(*) FILTER (WHERE status = 'paid') AS paid, count(*) FILTER (WHERE status = 'shipped') AS shipped FROM orders GROUP BY country;
SELECT country, sum(amount) FILTER (WHERE amount > 0) AS income FROM orders GROUP BY country;
SELECT count(DISTINCT user_id) FILTER (WHERE event_type = 'purchase') AS buyers FROM events;
SELECT count(DISTINCT CASE WHEN event_type = 'click' THEN user_id END) AS clickers FROM events;
SELECT url, count_if(status_code >= 400) AS errors FROM events GROUP BY url;
SELECT url, round(100.0 * sum(CASE WHEN status_code >= 500 THEN 1 ELSE 0 END) / count(*), 1) AS error_rate FROM events GROUP BY url;
SELECT url, avg((status_code = 200)::int) AS success FROM events GROUP BY url;
-- duckdb: SELECT url, count(*) FILTER (WHERE status_code = 404)::double / count(*) AS missing FROM events GROUP BY url
SELECT url, count(*) FILTER (WHERE status_code = 404)::float / count(*) AS missing FROM events GROUP BY url;
SELECT CASE WHEN amount < 50 THEN 'small' ELSE 'large' END AS size, count(*) AS n FROM orders GROUP BY size;
SELECT CASE WHEN age < 30 THEN 'young' ELSE 'older' END AS band, count(*) AS n FROM users GROUP BY CASE WHEN age < 30 THEN 'young' ELSE 'older' END;
SELECT customer_id, CASE WHEN sum(amount) > 500 THEN 'vip' ELSE 'regular' END AS tier FROM orders GROUP BY customer_id;
SELECT amount > 100 AS is_large, count(*) AS n FROM orders GROUP BY 1;
SELECT floor(age / 10) * 10 AS decade, count(*) AS n FROM users GROUP BY 1;
SELECT split_part(lower(email), '@', 2) AS domain, count(*) AS n FROM users GROUP BY domain;
SELECT payload->'device'->>'os' AS os, count(*) AS n FROM events GROUP BY 1;
SELECT shipping->>'city' AS city, sum((shipping->>'cost')::numeric) AS cost FROM orders GROUP BY shipping->>'city';
SELECT date_trunc('day', created_at) AS day, count(*) AS n FROM orders GROUP BY 1;
SELECT date_trunc('month', created_at) AS month, sum(amount) AS revenue FROM orders GROUP BY date_trunc('month', created_at);
SELECT created_at::date AS day, count(DISTINCT customer_id) AS customers FROM orders GROUP BY day;
SELECT DATE(ts) AS date, event_type, COUNT(*) AS events FROM events GROUP BY DATE(ts), event_type;
SELECT extract(hour FROM ts) AS hour, count(*) AS n FROM events GROUP BY hour;
-- duckdb: SELECT strftime(created_at, '%Y-%m') AS month, count(*) AS n FROM orders GROUP BY 1
SELECT to_char(created_at, 'YYYY-MM') AS month, count(*) AS n FROM orders GROUP BY 1;
SELECT time_bucket('1 minute', ts) AS minute, avg(temperature) AS temperature FROM readings GROUP BY minute;
SELECT country, avg(shipped_at - created_at) AS lead_time FROM orders GROUP BY country;
SELECT country, avg(extract(epoch FROM shipped_at - created_at)) AS seconds FROM orders GROUP BY country;
SELECT user_id, extract(epoch FROM max(ts) - min(ts)) AS seconds FROM events GROUP BY user_id;
SELECT customer_id, min(created_at)::date AS cohort FROM orders GROUP BY customer_id;
SELECT sensor_id, max(temperature) - min(temperature) AS spread FROM readings GROUP BY sensor_id;
SELECT sensor_id, stddev(temperature) AS deviation, variance(temperature) AS variance FROM readings GROUP BY sensor_id;
SELECT sensor_id, stddev_pop(humidity) AS a, stddev_samp(humidity) AS b, var_pop(humidity) AS c, var_samp(humidity) AS d FROM readings GROUP BY sensor_id;
SELECT corr(temperature, humidity) AS r, covar_samp(temperature, humidity) AS covariance FROM readings;
SELECT regr_slope(temperature, id) AS trend FROM readings;
SELECT event_type, median(duration_ms) AS median FROM events GROUP BY event_type;
SELECT percentile_cont(0.95) WITHIN GROUP (ORDER BY duration_ms) AS p95 FROM events;
SELECT event_type, percentile_disc(0.5) WITHIN GROUP (ORDER BY duration_ms) AS p50 FROM events GROUP BY event_type;
SELECT percentile_cont(ARRAY[0.5, 0.9]) WITHIN GROUP (ORDER BY duration_ms) AS percentiles FROM events;
SELECT quantile_cont(duration_ms, 0.99) AS p99 FROM events;
SELECT mode() WITHIN GROUP (ORDER BY country) AS commonest FROM orders;
-- duckdb: SELECT event_type, count(DISTINCT user_id) AS users FROM events GROUP BY event_type
SELECT event_type, approx_count_distinct(user_id) AS users FROM events GROUP BY event_type;
SELECT plan, bool_and(active) AS all_active, bool_or(active) AS any_active FROM users GROUP BY plan;
SELECT sensor_id, bit_or(flags) AS seen FROM readings GROUP BY sensor_id;
SELECT customer_id, array_agg(id) AS orders FROM orders GROUP BY customer_id;
SELECT customer_id, array_agg(status ORDER BY created_at DESC) AS history FROM orders GROUP BY customer_id;
SELECT user_id, array_agg(DISTINCT event_type ORDER BY event_type) AS kinds FROM events GROUP BY user_id;
SELECT plan, string_agg(name, ', ') AS names FROM users GROUP BY plan;
SELECT plan, string_agg(email, ';' ORDER BY email) AS emails FROM users GROUP BY plan;
SELECT country, string_agg(DISTINCT status, ',' ORDER BY status) AS statuses FROM orders GROUP BY country;
SELECT country, string_agg(id::text, ',' ORDER BY id) AS ids FROM orders GROUP BY country;
-- duckdb: SELECT plan, list(json_object('id', id, 'age', age)) AS members FROM users GROUP BY plan
SELECT plan, json_agg(json_build_object('id', id, 'age', age)) AS members FROM users GROUP BY plan;
-- duckdb: SELECT plan, json_group_object(id::text, age) AS ages FROM users GROUP BY plan
SELECT plan, jsonb_object_agg(id, age) AS ages FROM users GROUP BY plan;
SELECT sensor_id, arg_max(humidity, ts) AS latest FROM readings GROUP BY sensor_id;
SELECT country, max_by(id, amount) AS largest, min_by(id, amount) AS smallest FROM orders GROUP BY country;
SELECT user_id, first(url ORDER BY ts) AS landing, last(url ORDER BY ts) AS leaving FROM events GROUP BY user_id;
SELECT id, any_value(name) AS name FROM users GROUP BY id;
-- duckdb: SELECT sensor_id, arg_max(temperature, id) AS latest, arg_min(temperature, id) AS earliest FROM readings GROUP BY sensor_id
SELECT sensor_id, LATEST_BY_OFFSET(temperature) AS latest, EARLIEST_BY_OFFSET(temperature) AS earliest FROM readings GROUP BY sensor_id EMIT CHANGES;
-- duckdb: SELECT user_id, list(event_type) AS kinds, count(DISTINCT url) AS pages FROM events GROUP BY user_id
SELECT user_id, COLLECT_LIST(event_type) AS kinds, COUNT_DISTINCT(url) AS pages FROM events GROUP BY user_id EMIT CHANGES;
-- duckdb: SELECT sensor_id, max(humidity, 3) AS top FROM readings GROUP BY sensor_id
SELECT sensor_id, TOPK(humidity, 3) AS top FROM readings GROUP BY sensor_id EMIT CHANGES;
-- duckdb: SELECT user_id, first(url) AS landing, last(url) AS leaving FROM events GROUP BY user_id
SELECT user_id, FIRST_VALUE(url) AS landing, LAST_VALUE(url) AS leaving FROM events GROUP BY user_id;
SELECT plan, LISTAGG(name, '|') AS names FROM users GROUP BY plan;
SELECT country, status, sum(amount) AS revenue FROM orders GROUP BY ROLLUP (country, status);
SELECT status, count(*) AS n FROM orders GROUP BY status ORDER BY n DESC, status;
SELECT customer_id, sum(amount) AS spent FROM orders GROUP BY customer_id ORDER BY spent DESC NULLS LAST LIMIT 3;

-- Mixed
-- differs: Rounding
-- ours: SELECT event_type, count(*) AS total, count(DISTINCT user_id) AS users, round_even(avg(duration_ms), 0) AS avg_ms, max(ts) AS last_seen FROM events GROUP BY event_type
SELECT event_type, count(*) AS total, count(DISTINCT user_id) AS users, round(avg(duration_ms)) AS avg_ms, max(ts) AS last_seen FROM events GROUP BY event_type;
SELECT country, sum(quantity * amount * (1 - coalesce(discount, 0))) AS net FROM orders WHERE status NOT IN ('cancelled', 'refunded') GROUP BY country;
SELECT count(*) - count(email) AS missing, round(100.0 * count(email) / count(*), 2) AS filled FROM users;
SELECT lower(email) AS email, count(*) FROM users GROUP BY lower(email) HAVING count(*) >= 1;
SELECT user_id, max(CASE WHEN event_type = 'purchase' THEN 1 ELSE 0 END) AS converted FROM events GROUP BY user_id;
SELECT user_id, min(ts) FILTER (WHERE event_type = 'page_view') AS first_view FROM events GROUP BY user_id;
SELECT user_id, bool_or(event_type = 'error') AS had_error FROM events WHERE user_id IS NOT NULL GROUP BY 1;
SELECT customer_id, max(created_at)::date - min(created_at)::date AS active_days FROM orders GROUP BY customer_id;
SELECT customer_id, count(DISTINCT date_trunc('month', created_at)) AS months FROM orders GROUP BY customer_id;
SELECT date_trunc('week', signed_up_at)::date AS week, plan, count(*) AS signups FROM users GROUP BY week, plan;
SELECT (duration_ms / 500)::int * 500 AS bucket, count(*) AS n FROM events GROUP BY 1;
SELECT sensor_id, avg(temperature) + 2 * stddev(temperature) AS upper_limit FROM readings GROUP BY sensor_id HAVING count(temperature) > 2;
SELECT sensor_id, sum(temperature * battery) / sum(battery) AS weighted FROM readings GROUP BY sensor_id;
SELECT exp(avg(ln(duration_ms))) AS geometric_mean FROM events;
SELECT country, greatest(max(amount), 100) AS ceiling FROM orders GROUP BY country;
SELECT country, array_length(array_agg(DISTINCT customer_id), 1) AS customers FROM orders GROUP BY country;
SELECT country, array_to_string(array_agg(id ORDER BY amount DESC), ',') AS ranking FROM orders GROUP BY country;
-- differs: Array subscripts
-- ours: SELECT customer_id, (array_agg(status ORDER BY created_at DESC))[2] AS latest FROM orders GROUP BY customer_id
SELECT customer_id, (array_agg(status ORDER BY created_at DESC))[1] AS latest FROM orders GROUP BY customer_id;
SELECT country, array_agg(coupon) FILTER (WHERE coupon IS NOT NULL) AS coupons FROM orders GROUP BY country;
SELECT country, sum(is_gift::int) AS gifts FROM orders GROUP BY country;
SELECT country || '/' || status AS segment, count(*) AS n FROM orders GROUP BY country, status;
SELECT country, status, count(*) AS n FROM orders GROUP BY (country, status);
-- duckdb: SELECT to_seconds(median(epoch(shipped_at - created_at))) AS typical FROM orders
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY shipped_at - created_at) AS typical FROM orders;
-- refused: there is no function REGR_R2
-- listed: `REGR_R2`
SELECT regr_r2(temperature, humidity) AS fit FROM readings;
