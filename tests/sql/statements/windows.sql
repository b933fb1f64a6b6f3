-- Event-time windows in the spellings of this server, Flink and ksqlDB. Each statement becomes a view.
-- `hops(ts, size, step)` and `sessions(gap)` are DuckDB macros from tables/columns.sql.

-- duckdb: SELECT time_bucket(INTERVAL 1 MINUTE, ts) AS window_start, window_start + INTERVAL 1 MINUTE AS window_end, count(*) AS n FROM readings GROUP BY ALL
SELECT window_start, window_end, count(*) AS n FROM TUMBLE(readings, ts, INTERVAL 1 MINUTE) GROUP BY window_start, window_end;
-- duckdb: SELECT sensor_id, time_bucket(INTERVAL 5 MINUTE, ts) AS window_start, avg(temperature) AS mean FROM readings GROUP BY ALL
SELECT sensor_id, window_start, avg(temperature) AS mean FROM TUMBLE(readings, ts, INTERVAL '5 minutes') GROUP BY sensor_id, window_start;
-- duckdb: SELECT event_type, count(*) AS n FROM events GROUP BY event_type, time_bucket(INTERVAL 1 HOUR, ts)
SELECT event_type, count(*) AS n FROM TUMBLE(events, ts, INTERVAL 1 HOUR) GROUP BY event_type;
-- duckdb: SELECT date_trunc('hour', ts) AS window_start, count(DISTINCT user_id) AS users FROM events GROUP BY ALL
SELECT window_start, count(DISTINCT user_id) AS users FROM TUMBLE(events, epoch_ms, INTERVAL 1 HOUR) GROUP BY window_start;
-- duckdb: SELECT date_trunc('day', created_at) AS day, sum(amount) AS revenue FROM orders WHERE status = 'paid' GROUP BY ALL
SELECT window_start AS day, sum(amount) AS revenue FROM TUMBLE(orders, created_at, INTERVAL '1 day') WHERE status = 'paid' GROUP BY window_start;
-- duckdb: SELECT date_trunc('week', created_at) AS window_start, count(*) AS n FROM orders GROUP BY ALL
SELECT window_start, count(*) AS n FROM TUMBLE(orders, created_at, INTERVAL '1 week') GROUP BY window_start;
-- duckdb: SELECT date_trunc('month', created_at) AS window_start, window_start + INTERVAL 1 MONTH AS window_end, count(*) AS n FROM orders GROUP BY ALL
SELECT window_start, window_end, count(*) AS n FROM TUMBLE(orders, created_at, INTERVAL '1 month') GROUP BY window_start, window_end;
-- duckdb: SELECT ip, time_bucket(INTERVAL 10 MINUTE, ts) AS window_start, count(*) AS n FROM events GROUP BY ALL HAVING count(*) >= 2
SELECT ip, window_start, count(*) AS n FROM TUMBLE(events, ts, INTERVAL 10 MINUTES) GROUP BY ip, window_start HAVING count(*) >= 2;
-- duckdb: SELECT strftime(date_trunc('hour', ts), '%H:%M') AS hour, max(duration_ms) AS slowest FROM events GROUP BY date_trunc('hour', ts)
SELECT to_char(window_start, 'HH24:MI') AS hour, max(duration_ms) AS slowest FROM TUMBLE(events, ts, INTERVAL '1 hour') GROUP BY window_start;
-- duckdb: SELECT date_trunc('hour', ts) AS window_start, quantile_cont(duration_ms, 0.9) AS p90 FROM events GROUP BY ALL
SELECT window_start, percentile_cont(0.9) WITHIN GROUP (ORDER BY duration_ms) AS p90 FROM TUMBLE(events, ts, INTERVAL '1 hour') GROUP BY 1;
-- duckdb: SELECT window_start, avg(humidity) AS mean FROM readings, hops(ts, INTERVAL 5 MINUTE, INTERVAL 1 MINUTE) GROUP BY ALL
SELECT window_start, avg(humidity) AS mean FROM HOP(readings, ts, INTERVAL 5 MINUTE, INTERVAL 1 MINUTE) GROUP BY window_start;
-- duckdb: SELECT user_id, min(ts) AS window_start, count(*) AS n FROM sessions(INTERVAL 30 MINUTE) GROUP BY user_id, session
SELECT user_id, window_start, count(*) AS n FROM SESSION(events, ts, INTERVAL 30 MINUTE) GROUP BY user_id;
-- duckdb: SELECT user_id, max(ts) - min(ts) AS length, list(event_type ORDER BY ts) AS path FROM sessions(INTERVAL 5 MINUTE) GROUP BY user_id, session
SELECT user_id, max(ts) - min(ts) AS length, array_agg(event_type ORDER BY ts) AS path FROM SESSION(events, ts, INTERVAL '5 minutes') GROUP BY user_id;

-- Flink
-- duckdb: SELECT time_bucket(INTERVAL 10 MINUTE, ts) AS window_start, window_start + INTERVAL 10 MINUTE AS window_end, count(*) AS n FROM events GROUP BY ALL
SELECT window_start, window_end, COUNT(*) AS n FROM TABLE(TUMBLE(TABLE events, DESCRIPTOR(ts), INTERVAL '10' MINUTES)) GROUP BY window_start, window_end;
-- duckdb: SELECT sensor_id, time_bucket(INTERVAL 30 SECOND, ts) + INTERVAL 30 SECOND AS window_end, max(temperature) AS high FROM readings GROUP BY ALL
SELECT sensor_id, window_end, MAX(temperature) AS high FROM TUMBLE(TABLE readings, DESCRIPTOR(ts), INTERVAL '30' SECOND) GROUP BY sensor_id, window_start, window_end;
-- duckdb: SELECT window_start, sum(duration_ms) AS busy FROM events, hops(ts, INTERVAL 10 MINUTE, INTERVAL 5 MINUTE) GROUP BY ALL
SELECT window_start, SUM(duration_ms) AS busy FROM TABLE(HOP(TABLE events, DESCRIPTOR(ts), INTERVAL '5' MINUTES, INTERVAL '10' MINUTES)) GROUP BY window_start, window_end;
-- duckdb: SELECT user_id, min(ts) AS window_start, count(*) AS n FROM sessions(INTERVAL 5 MINUTE) GROUP BY user_id, session
SELECT user_id, window_start, COUNT(*) AS n FROM TABLE(SESSION(TABLE events PARTITION BY user_id, DESCRIPTOR(ts), INTERVAL '5' MINUTES)) GROUP BY user_id, window_start, window_end;
-- duckdb: SELECT user_id, date_trunc('hour', ts) AS hour, count(*) AS n FROM events GROUP BY ALL
SELECT user_id, TUMBLE_START(ts, INTERVAL '1' HOUR) AS hour, COUNT(*) AS n FROM events GROUP BY TUMBLE(ts, INTERVAL '1' HOUR), user_id;
-- duckdb: SELECT window_start + INTERVAL 2 MINUTE AS until, count(*) AS n FROM readings, hops(ts, INTERVAL 2 MINUTE, INTERVAL 1 MINUTE) GROUP BY ALL
SELECT HOP_END(ts, INTERVAL '1' MINUTE, INTERVAL '2' MINUTE) AS until, COUNT(*) AS n FROM readings GROUP BY HOP(ts, INTERVAL '1' MINUTE, INTERVAL '2' MINUTE);
-- duckdb: SELECT date_trunc('hour', ts) + to_minutes(step) AS window_end, count(*) AS n FROM events, (VALUES (30), (60)) s(step) WHERE minute(ts) < step GROUP BY ALL
-- refused: CUMULATE(…) is not supported
-- listed: Flink's `CUMULATE`
SELECT window_end, COUNT(*) AS n FROM TABLE(CUMULATE(TABLE events, DESCRIPTOR(ts), INTERVAL '30' MINUTES, INTERVAL '1' HOUR)) GROUP BY window_start, window_end;

-- ksqlDB. These windows use the append time, so the gap and the sizes are long enough for one window to hold all rows.
-- duckdb: SELECT user_id, count(*) AS n FROM events GROUP BY user_id
SELECT user_id, COUNT(*) AS n FROM events WINDOW SESSION (30 MINUTES) GROUP BY user_id EMIT CHANGES;
-- duckdb: SELECT url, count(*) AS n FROM events GROUP BY url HAVING count(*) > 3
SELECT url, COUNT(*) AS n FROM events WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY url HAVING COUNT(*) > 3 EMIT CHANGES;
-- duckdb: SELECT country, sum(amount) AS revenue FROM orders GROUP BY country
SELECT country, SUM(amount) AS revenue FROM orders WINDOW TUMBLING (SIZE 1 DAY, GRACE PERIOD 10 MINUTES) GROUP BY country EMIT CHANGES;
-- duckdb: SELECT sensor_id, max(humidity) AS high FROM readings, range(2) hop(n) GROUP BY sensor_id, n
SELECT sensor_id, MAX(humidity) AS high FROM readings WINDOW HOPPING (SIZE 2 HOURS, ADVANCE BY 1 HOUR) GROUP BY sensor_id EMIT CHANGES;

-- Mixed
-- duckdb: SELECT time_bucket(INTERVAL 15 MINUTE, ts) AS window_start, count(*) FILTER (WHERE status_code >= 500) * 1.0 / count(*) AS error_rate FROM events GROUP BY ALL
SELECT window_start, count(*) FILTER (WHERE status_code >= 500) * 1.0 / count(*) AS error_rate FROM TUMBLE(events, ts, INTERVAL '15 minutes') GROUP BY window_start;
-- duckdb: SELECT sensor_id, date_trunc('minute', ts) AS window_start, arg_min(humidity, ts) AS open, max(humidity) AS high, arg_max(humidity, ts) AS close FROM readings GROUP BY ALL
SELECT r.sensor_id, r.window_start, first(humidity ORDER BY ts) AS open, max(r.humidity) AS high, last(humidity ORDER BY ts) AS close FROM TUMBLE(readings, ts, INTERVAL '1 minute') AS r GROUP BY r.sensor_id, r.window_start;
-- duckdb: SELECT date_trunc('hour', ts) + INTERVAL 1 HOUR AS hour_end, count(*) AS n FROM events WHERE user_id IS NOT NULL GROUP BY ALL
SELECT TUMBLE_END(ts, INTERVAL '1' HOUR) AS hour_end, COUNT(1) AS n FROM events WHERE user_id IS NOT NULL GROUP BY TUMBLE(ts, INTERVAL '1' HOUR);
-- duckdb: SELECT user_id, min(ts) AS started, count(*) AS n FROM sessions(INTERVAL 10 MINUTE) GROUP BY user_id, session
SELECT user_id, SESSION_START(ts, INTERVAL '10' MINUTE) AS started, COUNT(*) AS n FROM events GROUP BY SESSION(ts, INTERVAL '10' MINUTE), user_id;
