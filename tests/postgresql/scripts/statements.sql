CREATE TABLE psql_items (id INTEGER PRIMARY KEY, name TEXT);

-- Prepared statements
PREPARE put (integer, character varying(20)) AS INSERT INTO psql_items VALUES ($1, $2);
EXECUTE put (1, 'a, b'); EXECUTE put (1 + 1, concat('c', ')')); EXECUTE put ('3', NULL);
EXECUTE put (4); EXECUTE put ('four', 'd'); PREPARE put AS SELECT 1; PREPARE other (nonsense) AS SELECT $1;
PREPARE pick AS SELECT name FROM psql_items WHERE id = ANY($1) ORDER BY id; EXECUTE pick (ARRAY[1, 2]);
DEALLOCATE PREPARE put; DEALLOCATE put; DEALLOCATE ALL; EXECUTE pick ('{1}');

-- COPY
COPY psql_items (ID, "name") FROM STDIN WITH DELIMITER AS E'\x7c' NULL AS 'none' CSV HEADER FORCE NOT NULL name;
id|name
4|none
\.
COPY public.PSQL_items FROM STDIN (FORMAT 'csv', HEADER false, FORCE_NULL (name));
5,""
\.
COPY (SELECT id, (name) FROM psql_items ORDER BY id) TO STDOUT (FORMAT csv, HEADER, FORCE_QUOTE *);
\copy (SELECT * FROM psql_items ORDER BY id) to stdout csv force quote id, name
COPY psql_items TO STDOUT (nonsense); COPY psql_missing TO STDOUT; COPY psql_items (nonsense) TO STDOUT;

-- Cursors
DECLARE c CURSOR FOR SELECT 1;
DECLARE c CURSOR FOR SELECT 1 \; FETCH c; FETCH c;
BEGIN;
DECLARE c NO SCROLL CURSOR FOR SELECT id FROM psql_items ORDER BY id;
DECLARE held CURSOR WITH HOLD FOR SELECT id FROM psql_items ORDER BY id DESC;
FETCH 0 c; FETCH NEXT FROM c; MOVE 1 IN c; FETCH held; FETCH FORWARD 2 FROM c; FETCH ALL c; FETCH c;
SAVEPOINT a; DECLARE c CURSOR FOR SELECT 1; ROLLBACK TO a;
DECLARE nested CURSOR FOR SELECT 1; FETCH BACKWARD 1 FROM c; ROLLBACK TO a; FETCH nested; ROLLBACK TO a;
COMMIT;
FETCH c; FETCH held; MOVE FORWARD ALL held; CLOSE held; CLOSE held;
BEGIN; DECLARE held CURSOR WITH HOLD FOR SELECT 1; ROLLBACK; FETCH held;
DECLARE c CURSOR WITH HOLD FOR DELETE FROM psql_items RETURNING id;
\set FETCH_COUNT 2
SELECT id FROM psql_items ORDER BY id;
\unset FETCH_COUNT

-- Semicolons that end no statement
SELECT ';' AS ";" /* ; /* ; */ ; */, $x$;$$;$x$ AS b \; \; SELECT E'\';' AS c;

DELETE FROM psql_items WHERE id > 1; COPY psql_items (name, id) TO STDOUT;
DROP TABLE psql_items;
