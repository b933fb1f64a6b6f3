-- SELECT without FROM, as typed to check a connection or to try a function.

SELECT 1;
SELECT 1 AS ok;
select 'hello' as greeting, 42 as answer, true as flag, null as nothing;
SELECT 1 + 2 * 3;
-- duckdb: SELECT 7 // 2
SELECT 7 / 2;
SELECT 7 / 2.0;
SELECT -7 % 3;
SELECT 2 ^ 10;
SELECT 0.1 + 0.2;
SELECT 0.1 + 0.2 = 0.3;
SELECT 1e3 + .5;
SELECT 19.99::numeric(10, 2) * 3;
SELECT round(2.5), round(-2.5) AS negative;
SELECT round(1234.5678, -2);
SELECT pi();
SELECT 'it''s';
SELECT E'a\tb\n';
SELECT $$dollar 'quoted'$$;
SELECT 'a' || NULL;
SELECT NULL = NULL;
SELECT NULL IS NULL;
SELECT 1 IN (2, NULL);
SELECT '42'::int + 1;
SELECT 'true'::boolean;
SELECT 't'::bool AS a, 'no'::bool AS b;
SELECT CAST(3.7 AS INTEGER);
SELECT CAST(true AS INT);
SELECT TRY_CAST('abc' AS INTEGER);
SELECT DATE '2024-01-31' + INTERVAL '1 month';
SELECT DATE '2024-03-01' - DATE '2024-02-01';
SELECT DATE '2024-02-28' + 2;
SELECT '2024-01-15'::date;
SELECT TIMESTAMP '2024-01-15 10:30:00' + INTERVAL '1 day 2 hours';
SELECT TIMESTAMP '2024-01-15 10:30:00' - TIMESTAMP '2024-01-14 08:00:00';
SELECT '2024-01-15T10:30:00+02:00'::timestamptz;
SELECT TIME '10:30:00' + INTERVAL '45 minutes';
SELECT INTERVAL '90 minutes' > INTERVAL '1 hour';
SELECT '2 days'::interval * 3;
SELECT make_date(2024, 2, 29);
SELECT make_timestamp(2024, 2, 29, 13, 5, 30);
SELECT to_timestamp(1700000000);
-- duckdb: SELECT strptime('15/01/2024', '%d/%m/%Y')::date
SELECT to_date('15/01/2024', 'DD/MM/YYYY');
-- duckdb: SELECT strptime('2024-01-15 14:05', '%Y-%m-%d %H:%M')
SELECT to_timestamp('2024-01-15 14:05', 'YYYY-MM-DD HH24:MI');
SELECT strptime('15 Jan 2024', '%d %b %Y');
SELECT now() > TIMESTAMP '2024-01-01 00:00:00';
SELECT CURRENT_DATE > DATE '2024-01-01';
SELECT CURRENT_TIMESTAMP - INTERVAL '1 hour' < now();
SELECT random() BETWEEN 0 AND 1;
SELECT length(gen_random_uuid()::text);
SELECT 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid;
SELECT ARRAY[1, 2, 3];
SELECT ARRAY[1, 2] || ARRAY[3];
SELECT '{"a": {"b": 2}}'::json -> 'a' ->> 'b';
-- duckdb: SELECT '{"a": 1}'::json
SELECT '{"a": 1}'::jsonb;
SELECT chr(65) || ascii('a');
SELECT (1, 2) = (1, 2);
SELECT /* inline */ 1 AS "Mixed Case";
SELECT 1 WHERE 1 = 0;
SELECT 1 LIMIT 1;

-- Mixed
SELECT version() IS NOT NULL AS has_version;
SELECT 10 / 4.0 AS ratio, 10 % 4 AS remainder;
SELECT 5 BETWEEN 1 AND 10 AS inside;
SELECT date '2024-12-25' - interval '1 week' AS earlier;
SELECT extract(epoch FROM interval '1 hour 30 minutes') AS seconds;
SELECT timestamp with time zone '2024-06-01 12:00:00+02' AS at;
SELECT '1.50'::numeric(5, 2) + 1 AS price;
SELECT interval '1.5 hours' AS duration;
SELECT age(timestamp '2024-03-15', timestamp '2023-01-20') AS age;
-- duckdb: SELECT lower(to_hex(255)) AS digits
SELECT to_hex(255) AS digits;
SELECT today() >= DATE '2024-01-01' AS recent;
SELECT 'abc' < 'abd' AS sorted;
