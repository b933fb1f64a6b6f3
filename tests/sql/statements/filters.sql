-- WHERE clauses over a stream.

SELECT * FROM orders WHERE status = 'paid';
SELECT id FROM orders WHERE status != 'cancelled';
SELECT id FROM orders WHERE status <> 'paid' AND amount >= 100;
SELECT id FROM orders WHERE country = 'US' OR country = 'DE' AND amount > 100;
SELECT id FROM orders WHERE (country = 'US' OR country = 'DE') AND NOT (amount > 100);
SELECT id FROM orders WHERE status IN ('paid', 'shipped');
SELECT id FROM orders WHERE country NOT IN ('US', 'DE');
SELECT id FROM orders WHERE customer_id IN (1, 2, 3);
SELECT id FROM orders WHERE (country, status) IN (('US', 'paid'), ('DE', 'shipped'));
SELECT id FROM orders WHERE status = ANY (ARRAY['paid', 'pending']);
SELECT id FROM orders WHERE status <> ALL (ARRAY['paid', 'pending']);
-- duckdb: SELECT id FROM orders WHERE customer_id IN (1, 2)
SELECT id FROM orders WHERE customer_id = ANY ('{1,2}'::int[]);
SELECT id FROM orders WHERE amount BETWEEN 10 AND 100;
SELECT id FROM orders WHERE amount NOT BETWEEN 10 AND 100 AND quantity > 0;
SELECT id FROM orders WHERE amount < 0;
SELECT id FROM orders WHERE amount = 19.99;
SELECT id FROM orders WHERE amount * quantity > 500;
SELECT id FROM orders WHERE id % 2 = 0;
-- differs: Strings and other types
-- ours: SELECT id FROM orders WHERE false
SELECT id FROM orders WHERE customer_id = '2';
SELECT id FROM orders WHERE shipped_at IS NULL;
SELECT id FROM orders WHERE coupon IS NOT NULL AND coupon <> '';
SELECT id FROM orders WHERE coalesce(discount, 0) = 0;
SELECT id FROM orders WHERE status IS DISTINCT FROM 'paid';
SELECT id FROM orders WHERE discount IS NOT DISTINCT FROM NULL;
SELECT id FROM orders WHERE is_gift;
SELECT id FROM orders WHERE NOT is_gift;
SELECT id FROM orders WHERE is_gift = true;
SELECT id FROM orders WHERE is_gift IS NOT TRUE;
SELECT id FROM users WHERE active IS FALSE;
-- differs: Strings and other types
-- ours: SELECT id FROM users WHERE false
SELECT id FROM users WHERE active = 'true';
SELECT id FROM orders WHERE 1 = 1 AND country = 'FR';
SELECT id FROM orders WHERE TRUE;
SELECT id FROM orders WHERE (NULL IS NULL OR country = NULL);
SELECT o.id FROM orders o WHERE o.amount > 100 AND o.status = 'shipped';
SELECT id, amount * quantity AS total FROM orders WHERE total > 500;
SELECT id FROM orders WHERE CASE WHEN country = 'US' THEN amount > 100 ELSE amount > 10 END;
SELECT id FROM users WHERE email LIKE '%@example.com';
SELECT id FROM users WHERE email NOT LIKE '%test%';
SELECT id FROM users WHERE name ILIKE 'GRACE%';
SELECT id FROM users WHERE name LIKE 'B_b';
SELECT id FROM users WHERE bio LIKE '%!%%' ESCAPE '!';
-- duckdb: SELECT id FROM users WHERE email LIKE '%\_%' ESCAPE '\'
SELECT id FROM users WHERE email LIKE '%\_%';
SELECT id FROM users WHERE lower(name) LIKE '%' || lower('LOVE') || '%';
SELECT id FROM users WHERE name = 'Conan O''Brien';
SELECT id FROM users WHERE name = '山田 太郎';
SELECT id FROM users WHERE lower(email) = lower('GRACE.HOPPER@example.org');
SELECT id FROM users WHERE length(trim(bio)) > 0;
SELECT id FROM users WHERE name >= 'A' AND name < 'D';
SELECT id FROM users WHERE email ~ '^[a-z]+@example\.com$';
-- duckdb: SELECT id FROM events WHERE regexp_matches(user_agent, 'bot|curl', 'i')
SELECT id FROM events WHERE user_agent ~* 'bot|curl';
-- duckdb: SELECT id FROM events WHERE NOT regexp_matches(url, '/api/')
SELECT id FROM events WHERE url !~ '/api/';
SELECT id FROM events WHERE regexp_matches(url, '/products/\d+');
-- duckdb: SELECT id FROM events WHERE regexp_matches(ip, '^19[28]\.')
SELECT id FROM events WHERE regexp_like(ip, '^19[28]\.');
-- duckdb: SELECT id FROM events WHERE url SIMILAR TO '.*(cart|orders).*'
SELECT id FROM events WHERE url SIMILAR TO '%(cart|orders)%';
SELECT id FROM events WHERE user_agent NOT ILIKE '%bot%';
-- duckdb: SELECT id FROM events WHERE user_agent ILIKE '%bot%' OR user_agent ILIKE 'curl%'
SELECT id FROM events WHERE user_agent ILIKE ANY (ARRAY['%bot%', 'curl%']);
SELECT id FROM events WHERE position('utm_' IN url) > 0;
SELECT id FROM events WHERE status_code >= 500 OR duration_ms > 2000;
SELECT id FROM events WHERE status_code / 100 = 2;
SELECT id FROM events WHERE status_code::text LIKE '4%';
SELECT id FROM orders WHERE created_at >= '2024-02-01';
SELECT id FROM orders WHERE created_at >= '2024-01-01' AND created_at < '2024-02-01';
SELECT id FROM orders WHERE created_at > '2024-01-15 12:00:00';
SELECT id FROM orders WHERE created_at BETWEEN '2024-01-01' AND '2024-03-01';
SELECT id FROM orders WHERE created_at >= TIMESTAMP '2024-03-10 07:00:00';
SELECT id FROM orders WHERE created_at >= DATE '2024-03-01';
SELECT id FROM orders WHERE created_at < '2024-03-01T00:00:00Z'::timestamptz;
SELECT id FROM orders WHERE created_at::date = '2024-01-15';
SELECT id FROM orders WHERE date_trunc('month', created_at) = '2024-03-01';
SELECT id FROM orders WHERE created_at > now() - INTERVAL '7 days';
SELECT id FROM orders WHERE created_at < CURRENT_DATE - 30;
SELECT id FROM orders WHERE created_at::date <= CURRENT_DATE;
SELECT id FROM orders WHERE shipped_at > created_at + INTERVAL '2 days';
SELECT id FROM orders WHERE shipped_at - created_at > INTERVAL '48 hours';
SELECT id FROM orders WHERE extract(dow FROM created_at) IN (0, 6);
SELECT id FROM orders WHERE extract(hour FROM created_at) BETWEEN 9 AND 17;
SELECT id FROM orders WHERE created_at::time >= '18:00';
SELECT id FROM users WHERE birthday <= DATE '2024-06-01' - INTERVAL '18 years';
SELECT id FROM orders WHERE shipping->>'city' = 'Berlin';
SELECT id FROM orders WHERE (shipping->>'cost')::float > 4;
SELECT id FROM orders WHERE (shipping->>'zip') IS NULL;
SELECT id FROM events WHERE payload->'device'->>'os' IN ('ios', 'android');
-- duckdb: SELECT id FROM orders WHERE json_contains(shipping, '{"express": true}')
SELECT id FROM orders WHERE shipping @> '{"express": true}';
-- duckdb: SELECT id FROM events WHERE json_exists(payload, '$.total')
SELECT id FROM events WHERE payload ? 'total';
SELECT id FROM orders WHERE 'sale' = ANY (tags);
SELECT id FROM orders WHERE tags @> ARRAY['sale', 'mobile'];
SELECT id FROM orders WHERE tags && ARRAY['new', 'bulk'];
SELECT id FROM readings WHERE abs(temperature - 20) > 10;
SELECT id FROM readings WHERE temperature < -5 OR battery <= .2;
SELECT id FROM readings WHERE flags & 2 <> 0;
-- duckdb: SELECT id, amount FROM orders WHERE amount > 100
SELECT id, amount FROM orders WHERE amount > 100 EMIT CHANGES;

-- Mixed
SELECT id FROM orders WHERE status = 'paid' AND (coupon IS NULL OR coupon = '') AND NOT coalesce(is_gift, false);
SELECT id FROM orders WHERE upper(coupon) LIKE 'SAVE%';
SELECT id FROM orders WHERE lower(country) IN ('de', 'fr');
-- refused: NOTNULL are not supported
-- listed: `ISNULL`, `NOTNULL`
SELECT id FROM orders WHERE shipped_at NOTNULL;
SELECT id FROM orders WHERE amount > 0 AND amount / quantity > 50 AND quantity <> 0;
SELECT id FROM orders WHERE round(amount) = amount;
SELECT id FROM orders WHERE DATE(created_at) BETWEEN '2024-01-01' AND '2024-01-31';
SELECT id FROM orders WHERE extract(year FROM created_at) = 2024 AND extract(month FROM created_at) = 2;
SELECT id FROM orders WHERE created_at >= date_trunc('year', TIMESTAMP '2024-07-04 10:00');
SELECT id FROM orders WHERE created_at < date_trunc('month', current_date) - interval '1 month';
SELECT id FROM orders WHERE now() - created_at > interval '30 days';
SELECT id FROM orders WHERE shipped_at > created_at;
SELECT id FROM events WHERE ts >= '2024-05-06T10:30:00Z';
SELECT id FROM events WHERE epoch_ms > extract(epoch FROM TIMESTAMP '2024-05-06 10:30:00') * 1000;
SELECT id FROM events WHERE url LIKE 'https://%' AND url NOT LIKE '%.html%' AND referrer <> '';
SELECT id FROM events WHERE status_code NOT BETWEEN 200 AND 399;
SELECT id FROM events WHERE (payload->>'total')::decimal >= 100;
SELECT id FROM events WHERE json_array_length(payload->'items') > 0;
SELECT id FROM users WHERE email IS NULL OR email NOT LIKE '%_@_%._%';
SELECT id FROM users WHERE extract(month FROM birthday) = 12 AND active;
SELECT id FROM users WHERE age(signed_up_at, birthday) > interval '30 years';
-- duckdb: SELECT id FROM orders WHERE NOT list_contains(tags, 'sale')
SELECT id FROM orders WHERE NOT ('sale' = ANY (tags));
SELECT id FROM orders WHERE tags <@ ARRAY['sale', 'mobile'];
SELECT id FROM orders WHERE tags = ARRAY['sale'];
