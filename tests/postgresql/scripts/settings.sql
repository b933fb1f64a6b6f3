SHOW datestyle; SHOW TIME ZONE; SHOW search_path; SHOW SESSION AUTHORIZATION; SHOW standard_conforming_strings;
SHOW nonsense; SHOW app.unset; SET nonsense = 1; RESET nonsense; SET server_version = '9'; SET jit = perhaps; SET jit off;

-- Forms of values
SET application_name TO Report; SHOW application_name; SET application_name = a, b;
SET SESSION application_name = 'it''s'; SHOW "Application_Name"; RESET application_name; SHOW application_name;
SET app.text = E'\x41\101\u00e9\\\''''; SHOW app.text; SET app.text = $a$;$$'$a$; SHOW app.text;
SET app.number = -1.5; SHOW app.number; SET app.number TO DEFAULT; SHOW app.number;
SET statement_timeout = 120000; SHOW statement_timeout; SET statement_timeout = '1.5 min'; SHOW statement_timeout;
SET statement_timeout = -1; SET statement_timeout = '1 week'; SET statement_timeout = 0; SHOW statement_timeout;
SET search_path = "$user", 'My Schema', PUBLIC; SHOW search_path; SET SCHEMA 'public'; SHOW search_path;
SET datestyle = iso, dmy; SET datestyle = 'ISO'; SHOW datestyle;
SET NAMES 'utf-8'; SHOW client_encoding; SET TIME ZONE 'utc'; SET TIME ZONE LOCAL; SET extra_float_digits = 3;
SET standard_conforming_strings = true; SET ROLE NONE; RESET ROLE;
SET datestyle = ymd; SET datestyle = German; SHOW datestyle; SET datestyle = sql, us; SHOW datestyle; SET datestyle = sql, iso;
SET work_mem = '0.5GB'; SHOW work_mem; SET effective_cache_size = 128; SHOW effective_cache_size; SET temp_buffers = '1s';
SET XML OPTION DOCUMENT; SHOW xmloption; BEGIN; SET CONSTRAINTS ALL IMMEDIATE; COMMIT;
SELECT set_config('lock_timeout', '60000', false) IS NULL AS failed; SHOW lock_timeout; SELECT set_config('lock_timeout', NULL, false);

-- Time zones
SET TIME ZONE 'america/new_york'; SHOW timezone; SET TIME ZONE "Asia/Tokyo"; SHOW timezone; SET TIME ZONE cet; SHOW timezone;
SET TIME ZONE -8; SHOW timezone; SET TIME ZONE .5; SHOW timezone; SET timezone = '+2'; SHOW timezone;
SET TIME ZONE '+02:00'; SHOW timezone; SET TIME ZONE 'gmt-05:00'; SHOW timezone; SET TIME ZONE 'AAA3BBB,M3.2.0,M11.1.0'; SHOW timezone;
SET TIME ZONE INTERVAL '-03:30' HOUR TO MINUTE; SHOW timezone; SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE; SHOW timezone;
SET TIME ZONE INTERVAL '2' HOUR; SHOW timezone; SET TIME ZONE INTERVAL(0) '90 minutes'; SHOW timezone;
SET timezone = 'interval ''1 hour'''; SHOW timezone; SET TIME ZONE INTERVAL '1 day'; SET TIME ZONE 'Mars/Olympus'; SET TIME ZONE 200;
BEGIN; SET LOCAL TIME ZONE 4; SET timezone FROM CURRENT; COMMIT; SHOW timezone; SET TIME ZONE DEFAULT; SHOW timezone;

-- Scope
SET app.scope = session; SET LOCAL app.scope = outside; SHOW app.scope;
SET LOCAL app.scope = message \; SHOW app.scope; SHOW app.scope;
SET app.scope = failed \; SELECT 1 / 0; SHOW app.scope;
BEGIN; SET app.scope = undone; ROLLBACK; SHOW app.scope;
BEGIN; SET app.scope = kept; SET LOCAL app.scope = brief; SELECT current_setting('app.scope'); COMMIT; SHOW app.scope;
SELECT set_config('app.scope', 'called', false); SELECT set_config('app.scope', 'brief', true); SHOW app.scope;
SET client_min_messages = error; COMMIT;

-- Pools reset a connection like this.
SET SESSION AUTHORIZATION DEFAULT \; RESET ALL \; CLOSE ALL \; UNLISTEN * \; DISCARD SEQUENCES \; DISCARD TEMP;
SHOW search_path; SHOW application_name; SHOW app.scope;
