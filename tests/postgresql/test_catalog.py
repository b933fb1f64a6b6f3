"""The catalog as psql, SQLAlchemy, pandas and asyncpg read it, and statements in the forms of Grafana's."""

from __future__ import annotations

import asyncio
import os
from contextlib import closing
from tempfile import NamedTemporaryFile
from typing import Any

import asyncpg
import pandas
import psycopg
import sqlalchemy
from harness import Comparison, Endpoint, both, ours, started, theirs
from psycopg import errors

SETUP = """
CREATE TABLE cat_items (
    id BIGINT PRIMARY KEY, name TEXT NOT NULL, price NUMERIC(10,2) DEFAULT 1, at TIMESTAMPTZ DEFAULT now(),
    tags TEXT[]);
CREATE TABLE "cat_Lines" (
    "Line No" SMALLINT, "order" INT, a VARCHAR(5), b CHAR(2), c REAL, d FLOAT8, e NUMERIC, f BOOL, g BYTEA, h DATE,
    i TIME, j TIMESTAMP, k INTERVAL, l UUID, m JSONB, PRIMARY KEY ("order", "Line No"));
CREATE VIEW cat_totals AS SELECT name, count(*) AS n, sum(price) AS total FROM cat_items GROUP BY name;
INSERT INTO cat_items VALUES (1, 'a', 2.5, '2026-01-01 10:00:10Z', '{x}'), (2, 'b', 4, '2026-01-01 10:01:10Z', NULL);
"""

PSQL = r"""
\dt cat_*
\dv cat_*
\di cat_*
\d cat_(items|events|totals|items_pkey)
\d+ "cat_Lines"
\d cat_missing
\df cat_*
\dT cat_*
\dp cat_*
\dx cat_*
\dn pg_catalog
\dd
\des
\dy
"""

INDEXES = r"""
CREATE TABLE indexed (id INT PRIMARY KEY, n INT, "Name" TEXT);
INSERT INTO indexed VALUES (0, NULL, 'a'), (2, 1, 'b'), (3, 2, 'c');
CREATE INDEX ON Indexed (N);
CREATE INDEX ON indexed (n NULLS FIRST);
CREATE INDEX CONCURRENTLY IF NOT EXISTS By_Name ON public.indexed USING btree ("Name" DESC NULLS LAST, n DESC);
DROP INDEX public.indexed_n_idx;
\d indexed
\d by_name
\di indexed*
SELECT * FROM pg_indexes WHERE tablename = 'indexed' ORDER BY 3;
"""

PATH = "string_to_array(current_setting('search_path'), ',')"
ON_PATH = f"""quote_ident(table_schema) IN (SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
    FROM generate_series(array_lower({PATH}, 1), array_upper({PATH}, 1)) AS i, {PATH} s)"""

GRAFANA = [
    "SELECT current_setting('server_version_num')::int / 100 > 1000 AS version",
    "SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'",
    "SELECT schema_name FROM information_schema.schemata WHERE schema_name !~ '^pg_t' ORDER BY 1",
    f"""SELECT CASE WHEN {ON_PATH} THEN quote_ident(table_name) END AS "table" FROM information_schema.tables
        WHERE table_name ~ '^cat_' ORDER BY CASE WHEN {ON_PATH} THEN 0 ELSE 1 END, 1""",
    f"""SELECT quote_ident(column_name) AS "column", data_type FROM information_schema.columns
        WHERE CASE WHEN array_length(parse_ident('cat_items'), 1) = 2 THEN false
        ELSE table_name = (parse_ident('cat_items'))[1] AND {ON_PATH} END ORDER BY 1""",
    """SELECT floor(extract(epoch from at) / 60) * 60 AS "time", name AS metric, avg(price) FROM cat_items
        WHERE at BETWEEN '2026-01-01T00:00:00Z' AND '2026-01-02T00:00:00.5Z' GROUP BY 1, 2 ORDER BY 1""",
]

STATEMENTS = [
    *(
        f"SELECT * FROM information_schema.{name} WHERE table_name ~ '^cat_[iLt]' ORDER BY 3, 4, 6, 7"
        for name in ["tables", "columns", "key_column_usage", "constraint_column_usage"]
    ),
    "SELECT * FROM information_schema.table_constraints WHERE constraint_name = 'cat_items_pkey'",
    "SELECT * FROM pg_tables NATURAL LEFT JOIN pg_indexes WHERE tablename ~ '^cat_' ORDER BY 2",
    "SELECT indexdef FROM pg_indexes WHERE tablename ~ '^cat_' ORDER BY 1",
    """SELECT indrelid::regclass, indkey, indkey::text AS t, indkey[0] AS a, (indkey::int2[])[0] AS b,
        array_upper(indkey, 1) FROM pg_index WHERE indrelid = 'public."cat_Lines"'::regclass""",
    """SELECT attrelid::regclass, array_agg(atttypid::regtype ORDER BY attnum) FROM pg_attribute
        WHERE attrelid = to_regclass('CAT_items') AND attnum > 0 GROUP BY 1""",
    "SELECT DISTINCT relnamespace::regnamespace FROM pg_class WHERE relname ~ '^cat_' ORDER BY 1",
    "SELECT name, relkind, current_user FROM cat_totals, pg_class WHERE oid = 'cat_totals'::regclass ORDER BY 1",
    "SELECT id, current_database() FROM cat_items WHERE id = 1",
    "WITH pg_am AS (SELECT 2 AS n) SELECT b FROM pg_am JOIN pg_catalog.pg_am x (a, b) ON a = n",
    "SELECT to_regclass('cat_missing'), 'int4[]'::regtype, pg_typeof(1.5), format_type(1043, 9), 0::regclass",
    "SELECT current_schemas(true), quote_literal('a''\\'), parse_ident('A . \"b\"\"C\"'), pg_size_pretty(10240::int8)",
    "SELECT array_upper(ARRAY[ARRAY[1, 2, 3]], 2), array_lower('{}'::int[], 1), current_setting('no.such', true)",
    "SELECT format('%s', 23::regtype), jsonb_agg(23::regtype), has_schema_privilege('public', 'usage')",
    "SELECT quote_literal(1), quote_nullable(NULL), 'trigger'::regtype, format_type(3220, NULL)",
    "SELECT format('%I.%I %L %L %1$s %s %%I', name, 'order', 'it''s', tags[1]) FROM cat_items ORDER BY 1",
    "SELECT row_to_json(t) ->> 'amname' FROM pg_am t WHERE oid = 2",
    "SELECT a.tableoid::regclass, e.tableoid FROM pg_am a LEFT JOIN pg_enum e ON enumlabel = amname LIMIT 1",
    "SELECT 1; PREPARE listed (int) AS SELECT $1; DECLARE held CURSOR WITH HOLD FOR SELECT 7",
    "SELECT name, parameter_types, from_sql FROM pg_prepared_statements",
    "SELECT name, is_holdable, is_binary FROM pg_cursors WHERE statement LIKE '%SELECT 7'",
    "SELECT format('%I %3$I', 'a', 'b')",
    """SELECT "substring"('abc', 2), pg_catalog."count"(*) FROM cat_items""",
    "SELECT *, quote_ident(word) FROM pg_get_keywords() ORDER BY 1",
    "SELECT has_column_privilege('cat_items', 'id', 'update'), pg_has_role(current_user, 'member')",
    "SELECT has_column_privilege('cat_items', 'absent', 'select')",
    "SELECT * FROM pg_timezone_names WHERE name IN ('Asia/Kathmandu', 'Europe/Berlin', 'Australia/Sydney') ORDER BY 1",
    "SELECT character_set_name, character_repertoire FROM information_schema.character_sets",
    "SELECT * FROM information_schema.element_types WHERE object_name = 'cat_items'",
    "SELECT * FROM information_schema.view_table_usage WHERE view_name = 'cat_totals'",
    "SELECT relid::regclass, schemaname FROM pg_stat_user_tables WHERE relname ~ '^cat_|^pg_am$' ORDER BY relname",
    "SELECT relid::regclass, indexrelname FROM pg_statio_all_indexes WHERE relname ~ '^cat_' ORDER BY 2",
    """SELECT datname, usename, state, query, ssl FROM pg_stat_activity JOIN pg_stat_ssl USING (pid)
        WHERE pid = pg_backend_pid()""",
    """SELECT classid::regclass, refobjsubid FROM pg_depend WHERE refobjid = 'cat_items'::regclass AND deptype = 'a'
        ORDER BY 2""",
    """SELECT DISTINCT ev_class::regclass, rulename FROM pg_depend JOIN pg_rewrite r ON r.oid = objid
        WHERE refobjid = 'cat_items'::regclass""",
    """SELECT opcname, opcdefault FROM pg_index JOIN pg_opclass c ON c.oid = ANY(indclass)
        WHERE indrelid = '"cat_Lines"'::regclass ORDER BY 1""",
    "SELECT c FROM pg_available_extensions() e (a, c, comment) WHERE a = 'none'",
    "SELECT set_config('application_name', 'cat', false), current_setting('application_name')",
    "SELECT setting FROM pg_settings WHERE name = 'application_name'",
    "SELECT set_config('statement_timeout', 'soon', false)",
    "SELECT current_setting('no_such')",
    "SELECT inhseqno FROM pg_inherits WHERE inhrelid = 'cat_missing'::regclass",
    "SELECT * FROM pg_catalog.cat_items",
    "SELECT missing FROM pg_class",
    "SELECT format_type(true, 1)",
]


def outcome(connection: psycopg.Connection[Any], sql: str) -> object:
    try:
        cursor = connection.execute(sql)
    except psycopg.Error as error:
        return error.sqlstate
    return [(column.name, column.type_code) for column in cursor.description or []], cursor.fetchall()


def reflect(endpoint: Endpoint, driver: str) -> list[object]:
    url = endpoint.url.replace("postgresql", f"postgresql+{driver}", 1)
    with sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool).connect() as connection:
        metadata = sqlalchemy.MetaData()
        metadata.reflect(connection, views=True, only=lambda name, _: name.startswith("cat_"))
        tables = [str(sqlalchemy.schema.CreateTable(table).compile(connection)) for table in metadata.sorted_tables]
        frames = [pandas.read_sql(source, connection) for source in ["cat_items", "SELECT * FROM cat_totals"]]
    return [*tables, *((str(frame.dtypes), frame.sort_values("name").to_csv(index=False)) for frame in frames)]


class Catalog(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        for endpoint, kind in zip(both(), ["STREAM", "TABLE"]):
            endpoint.execute(f"{SETUP} CREATE {kind} cat_events (at TIMESTAMPTZ NOT NULL, n INT)")

    def same_outcomes(self, statements: list[str]) -> None:
        with ours().connect() as actual, theirs().connect() as expected:
            for sql in statements:
                with self.subTest(sql):
                    self.assertEqual(outcome(expected, sql), outcome(actual, sql))

    def test_psql_describes_streams_tables_and_views(self) -> None:
        self.same(lambda endpoint: endpoint.psql(PSQL))
        shown = ours().psql("\\l+\n\\du\n\\d+\n\\d+ cat_totals\n", "-v", "ON_ERROR_STOP=1")
        self.assertIn("FROM cat_items GROUP BY name;", shown)

    def test_sqlalchemy_reflects_and_pandas_reads(self) -> None:
        self.same(lambda endpoint: reflect(endpoint, "psycopg"))
        if os.environ.get("HSTREAM_TEST_ALL"):
            self.same(lambda endpoint: reflect(endpoint, "psycopg2"))

    def test_pandas_replaces_a_table(self) -> None:
        def program(endpoint: Endpoint) -> object:
            endpoint.execute("CREATE TABLE frame (id BIGINT PRIMARY KEY); INSERT INTO frame VALUES (7)")
            url = endpoint.url.replace("postgresql", "postgresql+psycopg", 1)
            frame = pandas.DataFrame({"id": [1, 1], "Price": [0.5, None], "at": pandas.Timestamp("2026-01-01")})
            engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool, isolation_level="AUTOCOMMIT")
            wider = frame.assign(note="new", narrow=pandas.Series([0.1, None], dtype="float32"))
            for rows in (frame.set_index(["id", "Price"]), wider):
                rows.to_sql("frame", engine, if_exists="replace")
            return endpoint.execute("SELECT * FROM frame")

        self.same(program)

    def test_only_an_index_that_changes_no_result_is_skipped(self) -> None:
        with ours().connect() as session:
            notices: list[str] = []
            session.execute("CREATE TABLE unindexed (n INT)")
            session.add_notice_handler(lambda notice: notices.append(str(notice.message_primary)))
            self.assertEqual("CREATE INDEX", session.execute("CREATE INDEX i ON public.unindexed (n);").statusmessage)
            self.assertRegex(notices[0], "^no index was created")
            for sql, error in [
                ("CREATE UNIQUE INDEX i ON unindexed (n)", errors.FeatureNotSupported),
                ("CREATE INDEX i ON cat_items (lower(name))", errors.FeatureNotSupported),
                ("CREATE INDEX i ON unindexed (absent)", errors.UndefinedColumn),
            ]:
                with self.subTest(sql), self.assertRaises(error):
                    session.execute(sql)

    def test_indexes_are_created_listed_and_dropped(self) -> None:
        def program(endpoint: Endpoint) -> object:
            shown = endpoint.psql(INDEXES)
            url = endpoint.url.replace("postgresql", "postgresql+psycopg", 1)
            inspector = sqlalchemy.inspect(sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool))
            return shown, inspector.get_indexes("indexed")

        self.same(program)
        self.same_outcomes(
            [
                "CREATE INDEX by_name ON indexed (n)",
                "CREATE INDEX ON indexed (absent)",
                "CREATE INDEX ON absent (n)",
                "DROP INDEX indexed_n_idx",
            ]
        )
        with ours().connect() as session:
            # A scan would divide by zero.
            select = "SELECT id FROM indexed WHERE 6 / id > 0 AND n > %s ORDER BY n LIMIT 1"
            self.assertEqual([(2,), (3,)], [session.execute(select, [n], prepare=True).fetchone() for n in (0, 1)])

    def test_the_forms_of_grafana(self) -> None:
        self.same_outcomes(GRAFANA)

    def test_relations_functions_and_casts(self) -> None:
        self.same_outcomes(STATEMENTS)

    def test_every_relation_has_the_columns_of_postgresql(self) -> None:
        listing = """SELECT oid::regclass::text, relkind FROM pg_class WHERE relkind IN ('r', 'v')
            AND relnamespace IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace) ORDER BY 1"""
        names = [name for name, _ in self.same(lambda endpoint: sorted(endpoint.execute(listing)))]

        def columns(endpoint: Endpoint) -> object:
            found: list[object] = []
            with endpoint.connect() as session:
                for name in names:
                    if os.environ.get("HSTREAM_TEST_ALL"):
                        session.execute(f"SELECT * FROM {name} LIMIT 1")
                    session.pgconn.prepare(b"", f"SELECT * FROM {name}".encode())
                    shape = session.pgconn.describe_prepared(b"")
                    self.assertGreater(shape.nfields, 0, name)
                    for index in range(shape.nfields):
                        column = shape.fname(index)
                        # That column is an array of a relation's row type.
                        found.append((name, column, column == b"stxdexpr" or shape.ftype(index)))
            return found

        self.same(columns)

    def test_a_relation_that_omits_existing_objects_warns(self) -> None:
        self.assertIn("pg_cast is always empty", ours().psql("SELECT * FROM pg_cast"))

    def test_a_stream_keeps_a_name_that_the_catalog_of_0_8_lacks(self) -> None:
        with ours().connect() as session:
            session.execute("CREATE STREAM pg_locks (pid INT); INSERT INTO pg_locks VALUES (7)")
            self.addCleanup(ours().execute, "DROP STREAM pg_locks")
            sql = """SELECT pg_locks.pid, (SELECT count(*) FROM pg_catalog.pg_locks), $a$ pg_locks $a$,
                'pg_locks'::regclass = 'public.pg_locks'::regclass FROM PG_LOCKS"""
            self.assertEqual([(7, 0, " pg_locks ", True)], session.execute(sql).fetchall())

    def test_types_have_the_properties_that_postgresql_gives_them(self) -> None:
        oids = ", ".join(str(oid) for (oid,) in ours().execute("SELECT oid FROM pg_type"))
        columns = "oid::regtype, typname, typlen, typbyval, typtype, typcategory, typarray, typalign, typstorage"
        columns += ", typinput, typoutput, typreceive, typsend"
        self.same_outcomes([f"SELECT {columns}, typcollation FROM pg_type WHERE oid IN ({oids}) ORDER BY typname"])

    def test_asyncpg_looks_up_array_types(self) -> None:
        async def program(endpoint: Endpoint) -> object:
            connection = await asyncpg.connect(endpoint.url)
            sql = "SELECT atttypid::regtype FROM pg_attribute WHERE attrelid = $1::regclass AND attnum = ANY($2)"
            rows = await connection.fetch(sql, "cat_items", [1, 3])
            await connection.close()
            return sorted(map(tuple, rows))

        self.same(lambda endpoint: asyncio.run(program(endpoint)))

    def test_only_a_finite_select_reads_the_catalog(self) -> None:
        for sql in [
            "CREATE VIEW cat_refused AS SELECT relkind, count(*) FROM pg_class GROUP BY 1",
            "INSERT INTO cat_items (id, name) SELECT oid, relname FROM pg_class",
            "UPDATE cat_items SET name = current_user",
            "SELECT n, current_user FROM cat_events EMIT CHANGES",
        ]:
            with self.subTest(sql):
                self.assertRaisesRegex(errors.FeatureNotSupported, "only in a SELECT", ours().execute, sql)

    def test_a_token_sees_only_its_relations(self) -> None:
        with NamedTemporaryFile("w") as tokens:
            print("root\nsecret name=app read:raw", file=tokens, flush=True)
            with started("--token-path", tokens.name) as node, closing(node.connect(password="secret")) as app:
                sql = """SELECT relname, has_table_privilege(oid, 'SELECT'), has_table_privilege(oid, 'INSERT'),
                    attname, atttypid::regtype FROM pg_class LEFT JOIN pg_attribute ON attrelid = oid
                    WHERE relnamespace = 'public'::regnamespace ORDER BY 1, attnum"""
                self.assertEqual(app.execute(sql, prepare=True).fetchall(), [])
                with node.connect(password="root") as root:
                    root.execute(f"{SETUP} CREATE STREAM raw")
                    root.execute("CREATE VIEW sums AS SELECT k, sum(v) AS v FROM raw GROUP BY k")
                    lookup = "SELECT 'cat_totals'::regclass::oid"
                    [(oid,)] = root.execute(lookup).fetchall()
                    shown = "SELECT 'sums'::regclass::oid"
                    self.assertEqual(root.execute(shown).fetchall(), app.execute(shown).fetchall())
                    self.assertGreater(root.execute(sql, prepare=True).rowcount, 3)
                self.assertEqual(
                    app.execute(sql, prepare=True).fetchall(),
                    [
                        ("raw", True, False, None, None),
                        ("sums", True, False, "k", "text"),
                        ("sums", True, False, "v", "numeric"),
                    ],
                )
                self.assertRaises(errors.UndefinedTable, app.execute, lookup)
                hidden = app.execute(f"SELECT {oid}::regclass, pg_get_viewdef({oid})")
                self.assertEqual(hidden.fetchall(), [(str(oid), None)])
                for sql, expected in [
                    ("SELECT relname FROM pg_stat_user_tables", [("raw",)]),
                    ("SELECT relname FROM pg_stat_all_indexes", []),
                    ("SELECT view_name, table_name FROM information_schema.view_table_usage", [("sums", "raw")]),
                    ("SELECT refobjid::regclass FROM pg_depend WHERE refclassid = 1259", [("raw",), ("sums",)]),
                    ("SELECT DISTINCT privilege_type FROM information_schema.table_privileges", [("SELECT",)]),
                    ("SELECT has_schema_privilege('public', 'CREATE')", [(False,)]),
                ]:
                    self.assertCountEqual(expected, app.execute(sql).fetchall(), sql)
