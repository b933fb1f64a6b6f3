-- psql sends statements that are joined by \; in one message.
CREATE TABLE psql_accounts (id INTEGER PRIMARY KEY, balance INTEGER);
INSERT INTO psql_accounts VALUES (1, 10);

-- Outside a block
COMMIT; ROLLBACK; COMMIT AND CHAIN; SAVEPOINT a; RELEASE a; ROLLBACK TO a; SET TRANSACTION READ ONLY;
SHOW transaction_read_only;
SELECT 1 \; SAVEPOINT a;
SELECT 1 \; SELECT 1 / 0 \; SELECT 3;
SELECT 1 \; COMMIT \; BEGIN \; SELECT 2; BEGIN; END WORK;

-- A failed block
BEGIN; SELECT 1 / 0; SELECT 1; SHOW jit; BEGIN; SAVEPOINT a; DELETE FROM psql_accounts; COMMIT;

-- Statements that have stored nothing can be rolled back.
BEGIN; UPDATE psql_accounts SET balance = 0 WHERE id = 2; INSERT INTO psql_accounts VALUES (1, 0); ABORT;

-- Savepoints
BEGIN; SET app.step = 1; SAVEPOINT a; SET app.step = 2; SAVEPOINT "A"; SAVEPOINT A; SET app.step = 3;
SELECT 1 / 0; RELEASE a; ROLLBACK TO SAVEPOINT a; SHOW app.step;
RELEASE SAVEPOINT "A"; ROLLBACK TO "A"; ROLLBACK WORK TO a; SHOW app.step;
SAVEPOINT savepoint; RELEASE savepoint; COMMIT; SHOW app.step;

-- Modes
START TRANSACTION ISOLATION LEVEL READ UNCOMMITTED, READ ONLY NOT DEFERRABLE;
SHOW TRANSACTION ISOLATION LEVEL; COMMIT AND CHAIN; RESET ALL; DELETE FROM psql_accounts; ROLLBACK AND NO CHAIN;
SHOW TRANSACTION ISOLATION LEVEL;
SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY;
INSERT INTO psql_accounts VALUES (2, 0); DROP TABLE psql_accounts; TRUNCATE psql_accounts;
COPY (DELETE FROM psql_accounts RETURNING id) TO STDOUT;
PREPARE wipe AS DELETE FROM psql_accounts; EXECUTE wipe;
BEGIN READ WRITE; SHOW transaction_read_only; DISCARD ALL; COMMIT; SHOW transaction_read_only;
DISCARD ALL; SHOW transaction_read_only;
BEGIN READ; BEGIN READ ONLY,; COMMIT NOW;

SELECT * FROM psql_accounts;
DROP TABLE psql_accounts;
