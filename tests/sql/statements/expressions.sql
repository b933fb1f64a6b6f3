-- Select lists over a stream.

-- Columns and names
SELECT * FROM users;
SELECT id, name, email FROM users;
SELECT u.id, u.name FROM users u;
SELECT o.* FROM orders AS o;
SELECT users.id, users.plan FROM users;
SELECT id order_id, amount total FROM orders;
SELECT "id", "status" AS "Order Status" FROM "orders";
SELECT *, amount * quantity AS total FROM orders;
-- refused: * EXCLUDE is not supported
-- listed: `* EXCLUDE`
SELECT * EXCLUDE (email, phone) FROM users;
SELECT id, 'web' AS source, 1 AS version, NULL AS note FROM orders;
SELECT id, event_type AS type, ts AS timestamp, duration_ms AS value, user_id AS user FROM events;
-- differs: Names
-- ours: SELECT NULL AS "ID", NULL AS "NAME" FROM users
SELECT ID, NAME FROM users;
-- duckdb: SELECT id, status FROM orders
SELECT `id`, `status` FROM `orders`;

-- Numbers
SELECT id, amount * (1 - coalesce(discount, 0)) AS net FROM orders;
-- differs: Rounding
-- ours: SELECT id, round((amount * 1.19)::decimal(18, 6), 2) AS gross FROM orders
SELECT id, round(amount * 1.19, 2) AS gross FROM orders;
SELECT id, round(amount::numeric, 1) AS rounded FROM orders;
SELECT id, amount / NULLIF(quantity, 0) AS unit_price FROM orders;
SELECT id, (amount * 100)::bigint AS cents FROM orders;
SELECT id, CAST(amount AS DECIMAL(10, 2)) AS amount FROM orders;
SELECT id, CAST(quantity AS DOUBLE PRECISION) / 3 AS third FROM orders;
SELECT id, quantity::float / 4 AS share FROM orders;
SELECT id, duration_ms / 1000.0 AS seconds FROM events;
SELECT id, floor(duration_ms / 100) * 100 AS bucket FROM events;
SELECT id, ceil(amount) AS up, floor(amount) AS down, ceiling(amount / 10) AS tens FROM orders;
SELECT id, abs(amount) AS size, sign(amount) AS direction, -amount AS negated FROM orders;
SELECT id, trunc(temperature) AS whole FROM readings;
SELECT id, trunc(temperature::numeric, 1) AS tenths FROM readings;
SELECT id, temperature * 9 / 5 + 32 AS fahrenheit FROM readings;
SELECT id, id % 4 AS shard, mod(id, 3) AS lane FROM orders;
SELECT id, power(humidity, 2) AS squared, sqrt(humidity) AS root, pow(2, flags) AS two FROM readings;
SELECT id, ln(duration_ms) AS a, log10(duration_ms) AS b, log2(duration_ms) AS c FROM events;
-- differs: `LOG(x)`
-- ours: SELECT id, ln(duration_ms) AS magnitude FROM events
SELECT id, log(duration_ms) AS magnitude FROM events;
SELECT id, log(2, humidity) AS bits FROM readings;
SELECT id, exp(-battery) AS decay FROM readings;
SELECT id, sin(radians(humidity)) AS y, degrees(atan2(temperature, humidity)) AS angle FROM readings;
SELECT id, greatest(amount, 0) AS floor_zero, least(quantity, 5) AS capped FROM orders;
SELECT id, least(greatest(temperature, 0), 30) AS clamped FROM readings;
SELECT id, flags & 4 AS masked, flags | 1 AS lowest, flags << 2 AS shifted, flags >> 1 AS halved FROM readings;
-- duckdb: SELECT id, round(battery * 100)::int || '%' AS charge FROM readings
SELECT id, round(battery * 100) || '%' AS charge FROM readings;
-- duckdb: SELECT id, humidity // 10 AS decile FROM readings
SELECT id, div(humidity, 10) AS decile FROM readings;
-- duckdb: SELECT id, humidity // 20 + 1 AS bucket FROM readings
SELECT id, width_bucket(humidity, 0, 100, 5) AS bucket FROM readings;

-- Conditions
SELECT id, CASE WHEN amount >= 500 THEN 'large' WHEN amount >= 50 THEN 'medium' ELSE 'small' END AS size FROM orders;
SELECT id, CASE status WHEN 'paid' THEN 1 WHEN 'shipped' THEN 2 END AS step FROM orders;
SELECT id, CASE WHEN age IS NULL THEN 'unknown' WHEN age < 18 THEN 'minor' WHEN age BETWEEN 18 AND 64 THEN 'adult' ELSE 'senior' END age_group FROM users;
SELECT id, CASE WHEN quantity = 0 THEN NULL ELSE amount / quantity END AS unit_price FROM orders;
SELECT id, CASE WHEN is_gift THEN CASE WHEN amount > 100 THEN 'box' ELSE 'bag' END ELSE 'none' END AS wrapping FROM orders;
SELECT id, coalesce(name, email, 'anonymous') AS display_name FROM users;
SELECT id, coalesce(nullif(trim(bio), ''), 'none') AS bio FROM users;
SELECT id, ifnull(country, 'unknown') AS country FROM orders;
-- duckdb: SELECT id, ifnull(discount, 0) AS discount FROM orders
SELECT id, nvl(discount, 0) AS discount FROM orders;
SELECT id, if(status_code >= 400, 'error', 'ok') AS outcome FROM events;
SELECT id, amount > 100 AS is_large, shipped_at IS NOT NULL AS is_shipped FROM orders;
SELECT id, (status = 'paid')::int AS paid FROM orders;
SELECT id, NOT active AS inactive, coalesce(active, false) AS enabled FROM users;
SELECT id, coalesce(shipped_at, created_at) AS updated_at FROM orders;

-- Strings
SELECT id, lower(email) AS email, upper(name) AS name FROM users;
SELECT id, lower(trim(email)) AS email FROM users;
SELECT id, length(name) AS a, char_length(bio) AS b, octet_length(name::text::bytea) AS c FROM users WHERE id IN (1, 2, 7);
SELECT id, length(name) AS letters FROM users;
SELECT id, name || ' <' || email || '>' AS address FROM users;
SELECT id, 'order-' || id AS reference FROM orders;
SELECT id, concat(name, ' (', plan, ')') AS label FROM users;
SELECT id, concat_ws(', ', name, email, phone) AS contact FROM users;
SELECT id, split_part(email, '@', 2) AS domain FROM users;
SELECT id, split_part(name, ' ', 1) AS first_name, split_part(name, ' ', -1) AS last_name FROM users;
SELECT id, split_part(split_part(url, '://', 2), '/', 1) AS host FROM events;
SELECT id, substring(name, 1, 3) AS a, substr(name, 2) AS b FROM users;
SELECT id, substring(email FROM 1 FOR 4) AS prefix FROM users;
SELECT id, substring(email FROM position('@' IN email) + 1) AS domain FROM users;
-- duckdb: SELECT id, regexp_extract(email, '@(.*)$', 1) AS domain FROM users
SELECT id, substring(email FROM '@(.*)$') AS domain FROM users;
SELECT id, left(name, 1) AS initial, right(phone, 4) AS last_digits FROM users;
SELECT id, upper(left(plan, 1)) || substr(plan, 2) AS plan FROM users;
-- duckdb: SELECT id, upper(left(plan, 1)) || substr(plan, 2) AS plan FROM users
SELECT id, initcap(plan) AS plan FROM users;
SELECT id, strpos(email, '@') AS a, instr(email, '.') AS b FROM users;
SELECT id, replace(phone, '-', '') AS phone FROM users;
SELECT id, translate(phone, '()- ', '') AS phone FROM users;
SELECT id, ltrim(bio) AS a, rtrim(bio) AS b, rtrim(bio, '. ') AS c FROM users;
SELECT id, trim(BOTH '/' FROM url) AS a, trim(LEADING 'htps:/' FROM url) AS b FROM events;
-- duckdb: SELECT id, trim(bio) AS bio FROM users
SELECT id, btrim(bio) AS bio FROM users;
SELECT id, lpad(id::text, 6, '0') AS number, rpad(status, 10, '.') AS padded FROM orders;
SELECT id, lpad(CAST(customer_id AS VARCHAR), 4, '0') AS customer FROM orders;
SELECT id, repeat('*', 4) || right(phone, 2) AS masked, reverse(plan) AS backwards FROM users;
SELECT id, md5(email) AS hash FROM users;
SELECT id, sha256(email) AS hash FROM users;
-- duckdb: SELECT id, sha256(email) AS hash FROM users
SELECT id, encode(sha256(email::bytea), 'hex') AS hash FROM users;
-- duckdb: SELECT id, to_base64(encode(plan)) AS token FROM users
SELECT id, encode(plan::bytea, 'base64') AS token FROM users;
SELECT id, regexp_replace(phone, '[^0-9]', '', 'g') AS digits FROM users;
SELECT id, regexp_replace(url, '\?.*$', '') AS page FROM events;
SELECT id, regexp_replace(email, '^(.).*@', '\1***@') AS masked FROM users;
SELECT id, regexp_extract(url, '://([^/]+)', 1) AS host FROM events;
-- differs: `REGEXP_EXTRACT` without a match
-- ours: SELECT id, nullif(regexp_extract(url, 'utm_source=([^&]+)', 1), '') AS source FROM events
SELECT id, regexp_extract(url, 'utm_source=([^&]+)', 1) AS source FROM events;
-- duckdb: SELECT id, nullif(regexp_extract(url, '/products/(\d+)', 1), '') AS product FROM events
-- differs: Array subscripts
-- ours: SELECT id, NULL AS product FROM events
SELECT id, (regexp_match(url, '/products/(\d+)'))[1] AS product FROM events;
SELECT id, regexp_split_to_array(bio, ',\s*') AS parts FROM users WHERE bio <> '';
SELECT id, string_to_array(ip, '.') AS octets FROM events;
SELECT id, starts_with(url, 'https') AS secure, ends_with(url, '.html') AS page, contains(url, 'cart') AS cart FROM events;
-- duckdb: SELECT id, printf('%s has %s items', id::text, quantity::text) AS line FROM orders WHERE quantity > 0
SELECT id, format('%s has %s items', id, quantity) AS line FROM orders WHERE quantity > 0;
SELECT id, printf('%.2f', battery) AS battery FROM readings;
-- duckdb: SELECT id, format('{:,.2f}', amount) AS amount FROM orders WHERE amount > 1
SELECT id, to_char(amount, 'FM999,990.00') AS amount FROM orders WHERE amount > 1;
-- duckdb: SELECT id, left(phone, 1) || 'XXX' || substr(phone, 5) AS phone FROM users WHERE length(phone) > 5
SELECT id, overlay(phone PLACING 'XXX' FROM 2 FOR 3) AS phone FROM users WHERE length(phone) > 5;
SELECT id, CAST(substr(sensor_id, 3) AS INTEGER) AS sensor FROM readings;
SELECT id, TRY_CAST(phone AS BIGINT) AS number FROM users;
SELECT id, CAST(status_code AS VARCHAR(3)) AS code FROM events;
-- differs: Values as strings
-- ours: SELECT id, upper(active::text) AS active, age::text AS age FROM users
SELECT id, active::text AS active, age::text AS age FROM users;
-- duckdb: SELECT id, upper(name) AS a, lower(name) AS b, length(name) AS c FROM users
SELECT id, UCASE(name) AS a, LCASE(name) AS b, LEN(name) AS c FROM users EMIT CHANGES;
-- duckdb: SELECT id, split_part(ip, '.', 1) AS network FROM events
SELECT id, SPLIT_INDEX(ip, '.', 0) AS network FROM events;
-- duckdb: SELECT id, regexp_extract(url, '://([^/]+)', 1) AS host FROM events
SELECT id, PARSE_URL(url, 'HOST') AS host FROM events;
-- duckdb: SELECT id, regexp_extract(url, '://([^/]+)', 1) AS host FROM events
SELECT id, URL_EXTRACT_HOST(url) AS host FROM events EMIT CHANGES;
-- duckdb: SELECT id, CAST(id AS TEXT) AS key FROM users
SELECT id, CAST(id AS STRING) AS key FROM users;

-- Dates and times
SELECT id, created_at::date AS day FROM orders;
SELECT id, CAST(created_at AS DATE) AS day FROM orders;
SELECT id, date(created_at) AS day FROM orders;
SELECT id, created_at::time AS time_of_day FROM orders;
SELECT id, date_trunc('hour', created_at) AS hour, date_trunc('day', created_at) AS day FROM orders;
SELECT id, date_trunc('week', created_at)::date AS week FROM orders;
SELECT id, date_trunc('month', created_at) AS month, date_trunc('quarter', created_at) AS quarter, date_trunc('year', created_at) AS year FROM orders;
SELECT id, extract(year FROM created_at) AS year, extract(month FROM created_at) AS month, extract(day FROM created_at) AS day FROM orders;
SELECT id, EXTRACT(HOUR FROM ts) AS hour, EXTRACT(MINUTE FROM ts) AS minute FROM events;
SELECT id, extract(dow FROM created_at) AS dow, extract(isodow FROM created_at) AS isodow, extract(doy FROM created_at) AS doy FROM orders;
SELECT id, extract(week FROM created_at) AS week, extract(quarter FROM created_at) AS quarter FROM orders;
SELECT id, extract(epoch FROM ts) AS seconds FROM events;
SELECT id, (extract(epoch FROM created_at) * 1000)::bigint AS millis FROM orders;
SELECT id, date_part('hour', created_at) AS hour FROM orders;
SELECT id, year(created_at) AS y, month(created_at) AS m, day(created_at) AS d, hour(created_at) AS h FROM orders;
SELECT id, dayname(created_at) AS weekday, monthname(created_at) AS month FROM orders;
SELECT id, shipped_at - created_at AS lead_time FROM orders;
SELECT id, extract(epoch FROM (shipped_at - created_at)) / 3600 AS hours FROM orders;
SELECT id, extract(day FROM shipped_at - created_at) AS days FROM orders;
SELECT id, shipped_at::date - created_at::date AS days FROM orders;
SELECT id, date_diff('day', created_at, shipped_at) AS days FROM orders;
SELECT id, datediff('hour', created_at, shipped_at) AS hours FROM orders;
-- duckdb: SELECT id, date_sub('minute', created_at, shipped_at) AS minutes FROM orders
SELECT id, TIMESTAMPDIFF(MINUTE, created_at, shipped_at) AS minutes FROM orders;
-- duckdb: SELECT id, created_at + INTERVAL 3 DAY AS due FROM orders
SELECT id, TIMESTAMPADD(DAY, 3, created_at) AS due FROM orders;
SELECT id, created_at + INTERVAL '30 days' AS due FROM orders;
SELECT id, created_at + INTERVAL '1' HOUR AS expires FROM orders;
SELECT id, created_at - INTERVAL 1 MONTH AS month_before FROM orders;
SELECT id, signed_up_at + interval '1 year' AS renewal FROM users;
SELECT id, created_at + quantity * INTERVAL '1 day' AS estimate FROM orders;
SELECT id, ts + (duration_ms || ' milliseconds')::interval AS finished FROM events;
-- duckdb: SELECT id, created_at + to_days(quantity::int) AS estimate FROM orders
SELECT id, created_at + make_interval(days => quantity::int) AS estimate FROM orders;
SELECT id, date_add(created_at, INTERVAL 7 DAY) AS next_week FROM orders;
SELECT id, (date_trunc('month', created_at) + INTERVAL '1 month' - INTERVAL '1 day')::date AS month_end FROM orders;
SELECT id, last_day(created_at) AS month_end FROM orders;
SELECT id, extract(year FROM age(TIMESTAMP '2025-01-01', birthday)) AS years FROM users;
SELECT id, DATE '2025-01-01' - birthday AS days_alive FROM users;
SELECT id, to_timestamp(epoch_ms / 1000.0) AS at FROM events;
SELECT id, epoch_ms(epoch_ms) AS at FROM events;
SELECT id, epoch_ms(ts) AS millis, epoch(ts) AS seconds FROM events;
-- duckdb: SELECT id, epoch_ms(epoch_ms) AS at FROM events
SELECT id, TO_TIMESTAMP_LTZ(epoch_ms, 3) AS at FROM events;
-- duckdb: SELECT id, strftime(created_at, '%Y-%m-%d') AS day FROM orders
SELECT id, to_char(created_at, 'YYYY-MM-DD') AS day FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%Y-%m-%d %H:%M:%S') AS at FROM orders
SELECT id, to_char(created_at, 'YYYY-MM-DD HH24:MI:SS') AS at FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%a, %d %b %Y') AS day FROM orders
SELECT id, to_char(created_at, 'Dy, DD Mon YYYY') AS day FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%G-W%V') AS week FROM orders
SELECT id, to_char(created_at, 'IYYY-"W"IW') AS week FROM orders;
SELECT id, strftime(created_at, '%Y/%m/%d %H:%M') AS at FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%Y-%m-%d %H:%M') AS at FROM orders
SELECT id, DATE_FORMAT(created_at, 'yyyy-MM-dd HH:mm') AS at FROM orders;
-- duckdb: SELECT id, strftime(ts, '%Y-%m-%d %H:%M:%S') AS at FROM events
SELECT id, TIMESTAMPTOSTRING(epoch_ms, 'yyyy-MM-dd HH:mm:ss') AS at FROM events EMIT CHANGES;
-- duckdb: SELECT id, date_trunc('hour', ts) AS hour FROM events
SELECT id, FLOOR(ts TO HOUR) AS hour FROM events;
-- duckdb: SELECT id, created_at::timestamptz AT TIME ZONE 'America/New_York' AS local_time FROM orders
SELECT id, created_at AT TIME ZONE 'America/New_York' AS local_time FROM orders;
SELECT id, (created_at::timestamptz AT TIME ZONE 'Europe/Berlin')::date AS local_day FROM orders;
SELECT id, created_at AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo' AS local_time FROM orders;
SELECT id, time_bucket(INTERVAL '15 minutes', ts) AS bucket FROM events;
-- duckdb: SELECT id, time_bucket(INTERVAL '5 minutes', ts) AS bucket FROM events
SELECT id, date_bin('5 minutes', ts, TIMESTAMP '2001-01-01') AS bucket FROM events;
SELECT id, created_at::date::text AS day FROM orders;
SELECT id, greatest(created_at, shipped_at) AS latest FROM orders;

-- JSON and arrays
SELECT id, shipping->>'city' AS city FROM orders;
SELECT id, payload->'device' AS device FROM events;
SELECT id, payload->'device'->>'os' AS os FROM events;
SELECT id, (shipping->>'cost')::numeric AS cost FROM orders;
SELECT id, (shipping->>'express')::boolean AS express FROM orders;
SELECT id, CAST(payload->'device'->>'version' AS INT) AS version FROM events;
SELECT id, payload->'items'->0->>'sku' AS first_sku FROM events;
SELECT id, coalesce(payload->>'campaign', 'direct') AS campaign FROM events;
-- duckdb: SELECT id, payload->>'$.device.os' AS os FROM events
SELECT id, payload #>> '{device,os}' AS os FROM events;
SELECT id, payload->>'$.device.os' AS os FROM events;
SELECT id, payload.device.os AS os FROM events;
SELECT id, json_extract_string(payload, '$.items[0].sku') AS sku FROM events;
SELECT id, json_extract(payload, '$.total') AS total FROM events;
-- duckdb: SELECT id, payload->>'$.device.os' AS os FROM events
SELECT id, JSON_VALUE(payload, '$.device.os') AS os FROM events;
-- duckdb: SELECT id, payload->>'$.device.os' AS os FROM events
SELECT id, EXTRACTJSONFIELD(payload, '$.device.os') AS os FROM events EMIT CHANGES;
-- duckdb: SELECT id, payload->>'$.device.os' AS os FROM events
SELECT id, jsonb_extract_path_text(payload, 'device', 'os') AS os FROM events;
-- duckdb: SELECT id, payload->>'$.device.os' AS os FROM events
-- differs: `a->b` in ksqlDB
-- ours: SELECT id, NULL AS os FROM events
SELECT id, payload->device->os AS os FROM events EMIT CHANGES;
SELECT id, json_array_length(payload->'items') AS items FROM events;
-- duckdb: SELECT id, json_array_length(payload->'items') AS items FROM events
SELECT id, jsonb_array_length(payload->'items') AS items FROM events;
-- duckdb: SELECT json_object('id', id, 'plan', plan) AS doc FROM users
SELECT json_build_object('id', id, 'plan', plan) AS doc FROM users;
SELECT json_object('id', id, 'email', email) AS doc FROM users;
-- duckdb: SELECT id, json_merge_patch(payload->'device', '{"seen": true}') AS device FROM events
SELECT id, (payload->'device') || '{"seen": true}'::jsonb AS device FROM events;
-- duckdb: SELECT id, json_merge_patch(shipping, '{"zip": null}') AS shipping FROM orders WHERE shipping IS NOT NULL
SELECT id, shipping - 'zip' AS shipping FROM orders WHERE shipping IS NOT NULL;
-- duckdb: SELECT id, lower(json_type(payload->'items')) AS kind FROM events
SELECT id, jsonb_typeof(payload->'items') AS kind FROM events;
-- differs: Array subscripts
-- ours: SELECT id, tags[2] AS first_tag FROM orders
SELECT id, tags[1] AS first_tag FROM orders;
SELECT id, array_length(tags, 1) AS tag_count FROM orders;
-- duckdb: SELECT id, len(tags) AS tag_count FROM orders
SELECT id, cardinality(tags) AS tag_count FROM orders;
SELECT id, array_to_string(tags, ',') AS tags FROM orders;
SELECT id, array_append(tags, 'seen') AS tags FROM orders;
SELECT id, array_position(tags, 'sale') AS position FROM orders;
SELECT id, array_contains(tags, 'sale') AS on_sale FROM orders;
SELECT id, ARRAY[country, status] AS labels FROM orders;

-- Mixed
SELECT id, amount - amount * coalesce(discount, 0) AS "Net Amount" FROM orders;
SELECT id, round(100.0 * quantity / 12, 1) AS percent FROM orders;
-- differs: An alias in the same select list
-- ours: SELECT id, amount * quantity AS subtotal, NULL AS tax FROM orders
SELECT id, amount * quantity AS subtotal, subtotal * 0.2 AS tax FROM orders;
SELECT id, cast(round(amount) AS int) AS whole FROM orders;
SELECT id, CASE WHEN status IN ('paid', 'shipped') THEN true ELSE false END AS is_complete FROM orders;
SELECT id, CASE WHEN user_agent ILIKE '%iphone%' THEN 'ios' WHEN user_agent LIKE '%Linux%' THEN 'linux' ELSE 'other' END AS platform FROM events;
SELECT id, left(status_code::text, 1) || 'xx' AS class FROM events;
SELECT id, concat('#', lpad(id::varchar, 5, '0'), '-', upper(country)) AS reference FROM orders;
SELECT id, lower(regexp_replace(trim(name), '\s+', '-', 'g')) AS slug FROM users;
SELECT id, length(email) - length(replace(email, '.', '')) AS dots FROM users;
SELECT id, substr(email, 1, strpos(email, '@') - 1) AS login FROM users;
SELECT id, CASE WHEN length(bio) > 10 THEN left(bio, 10) || '...' ELSE bio END AS teaser FROM users;
SELECT id, array_length(string_to_array(name, ' '), 1) AS words FROM users;
SELECT id, regexp_replace(ip, '\.\d+$', '.0') AS network FROM events;
SELECT id, split_part(url, '?', 1) AS page, nullif(split_part(url, '?', 2), '') AS query FROM events;
SELECT id, split_part(ip, '.', 4)::int AS host FROM events;
SELECT id, md5(id::text || coalesce(email, '')) AS surrogate_key FROM users;
SELECT id, bit_length(plan) AS bits FROM users;
SELECT id, levenshtein(plan, 'pro') AS distance FROM users;
SELECT id, date_trunc('minute', ts) + interval '1 minute' AS next_minute FROM events;
SELECT id, date_part('year', signed_up_at) * 100 + date_part('month', signed_up_at) AS period FROM users;
SELECT id, 'Q' || extract(quarter FROM created_at) AS quarter FROM orders;
SELECT id, floor(extract(epoch FROM ts) / 300) * 300 AS slot FROM events;
SELECT id, to_timestamp(floor(epoch_ms / 60000) * 60) AS minute FROM events;
SELECT id, extract(milliseconds FROM ts) AS millis FROM events;
SELECT id, date_part('day', TIMESTAMP '2025-01-01' - signed_up_at) AS days FROM users;
SELECT id, date_diff('year', birthday, DATE '2025-01-01') AS years FROM users;
SELECT id, dayofweek(created_at) AS weekday, weekofyear(created_at) AS week, dayofmonth(created_at) AS day FROM orders;
SELECT id, isodow(created_at) >= 6 AS weekend FROM orders;
SELECT id, created_at::date + 14 AS return_by FROM orders;
SELECT id, created_at + INTERVAL (quantity) DAY AS estimate FROM orders;
SELECT id, timezone('Europe/London', created_at::timestamptz) AS local_time FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%I:%M %p') AS clock FROM orders
SELECT id, to_char(created_at, 'HH12:MI AM') AS clock FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%B %Y') AS month FROM orders
SELECT id, to_char(created_at, 'FMMonth YYYY') AS month FROM orders;
-- duckdb: SELECT id, strftime(created_at, '%Y%m%d')::int AS date_key FROM orders
SELECT id, to_char(created_at, 'YYYYMMDD')::int AS date_key FROM orders;
-- duckdb: SELECT id, created_at + INTERVAL 1 DAY AS tomorrow FROM orders
SELECT id, DATEADD(day, 1, created_at) AS tomorrow FROM orders;
SELECT id, coalesce((payload->>'total')::numeric, 0) AS total FROM events;
SELECT id, (payload->'items'->0->>'qty')::int * 2 AS doubled FROM events;
-- duckdb: SELECT id, payload->'items'->'$[#-1]'->>'sku' AS last_sku FROM events
-- refused: a negative index is not supported
-- listed: `a->-1`
SELECT id, payload->'items'->-1->>'sku' AS last_sku FROM events;
SELECT id, payload['device']['os'] AS os FROM events;
SELECT id, json_keys(payload->'device') AS keys FROM events;
SELECT id, {'city': shipping->>'city', 'gift': is_gift} AS label FROM orders;
-- duckdb: SELECT id, json_merge_patch(payload->'device', '{"os": "other"}') AS device FROM events
SELECT id, jsonb_set(payload->'device', '{os}', '"other"') AS device FROM events;
-- duckdb: SELECT id, json_merge_patch('{}', json_object('plan', plan, 'age', age)) AS doc FROM users
SELECT id, jsonb_strip_nulls(jsonb_build_object('plan', plan, 'age', age)) AS doc FROM users;
SELECT id, coalesce(array_length(tags, 1), 0) AS tag_count FROM orders;
SELECT id, list_sort(tags) AS tags FROM orders;
-- refused: lambda functions are not supported
-- listed: Lambda functions
SELECT id, list_transform(tags, lambda t: upper(t)) AS tags FROM orders;
SELECT id, (temperature - 32) / 1.8 AS celsius, humidity / 100.0 AS fraction FROM readings;
SELECT id, round(sqrt(power(temperature, 2) + power(humidity, 2)), 3) AS distance FROM readings;
SELECT id, isnan(temperature) AS invalid FROM readings;
SELECT id, xor(flags, 5) AS toggled FROM readings;
