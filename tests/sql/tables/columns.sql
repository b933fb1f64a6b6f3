-- The column types for DuckDB. The server gets the same rows as plain JSON, in which times are strings.
CREATE TABLE orders (id BIGINT, customer_id BIGINT, status TEXT, country TEXT, amount DOUBLE, quantity BIGINT, discount DOUBLE, coupon TEXT,
    is_gift BOOLEAN, created_at TIMESTAMP, shipped_at TIMESTAMP, tags TEXT[], shipping JSON);
CREATE TABLE users (id BIGINT, name TEXT, email TEXT, phone TEXT, age BIGINT, plan TEXT, active BOOLEAN, birthday DATE, signed_up_at TIMESTAMP,
    bio TEXT);
CREATE TABLE events (id BIGINT, user_id BIGINT, event_type TEXT, url TEXT, referrer TEXT, user_agent TEXT, ip TEXT, status_code BIGINT,
    duration_ms BIGINT, ts TIMESTAMP, epoch_ms BIGINT, payload JSON);
CREATE TABLE readings (id BIGINT, sensor_id TEXT, temperature DOUBLE, humidity BIGINT, battery DOUBLE, flags BIGINT, ts TIMESTAMP);

-- The start of each hopping window that contains a time.
CREATE MACRO hops(moment, size, step) AS TABLE
    SELECT unnest(generate_series(time_bucket(step, moment) - size + step, time_bucket(step, moment), step)) AS window_start;

-- The events, with a number for each session of a user.
CREATE MACRO sessions(gap) AS TABLE
    SELECT *, count(*) FILTER (WHERE pause >= gap) OVER (PARTITION BY user_id ORDER BY ts) AS session
    FROM (SELECT *, ts - lag(ts) OVER (PARTITION BY user_id ORDER BY ts) AS pause FROM events);
