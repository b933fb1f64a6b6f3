"""Tests the exchange of Arrow streams with DuckDB."""

import os
import re

import duckdb
from server_process import ROOT
from table_case import TableCase
from test_tables import ROWS


class DuckDb(TableCase):
    def test_duckdb_reads_once_and_appends(self):
        self.new_stream(ROWS)
        orders = self.reader()
        totals = "SELECT user, sum(n)::BIGINT AS total FROM orders GROUP BY user ORDER BY user"
        self.assertEqual(duckdb.sql(totals).fetchall(), [("user-0", 1683), ("user-1", 1617), ("user-2", 1650)])
        with self.assertRaisesRegex(Exception, "can be read only once"):
            duckdb.sql(totals).fetchall()
        orders = self.reader()
        self.assertEqual(duckdb.sql("SELECT count(*) FROM orders a JOIN orders b ON a.n = b.n + 1").fetchall(), [(99,)])
        # DuckDB calls the reader from within append_table.
        orders = self.reader()  # noqa: F841
        self.new_stream()
        self.assertEqual(self.append(duckdb.sql(totals), key="user"), 3)
        self.assertEqual(self.records()[2].value(), {"user": "user-2", "total": 1650})

    def test_duckdb_counts_no_rows_in_an_empty_stream(self):
        for orders in (self.reader(), self.client.select("SELECT * FROM " + self.stream)):  # noqa: B007
            self.assertEqual(duckdb.sql("SELECT count(*) FROM orders").fetchall(), [(0,)])

    def test_the_examples_of_the_manual_run(self):
        with open(os.path.join(ROOT, "docs", "reference", "clients", "dataframes.md"), encoding="utf-8") as file:
            program = "".join(re.findall(r"^```python\n(.*?)^```", file.read(), re.M | re.S))
        program = program.replace("hstream://127.0.0.1:6570", self.url).replace("sales", self.stream + "_sales")
        names = {}
        exec(program, names)
        names["client"].close()
        self.assertEqual(names["frame"]["item"].to_list(), ["lamp", "desk"])
        self.assertEqual(names["highest"], [(250,)])

    def test_a_private_encoding_is_refused(self) -> None:
        self.assert_refused(duckdb.sql("SELECT 123::bignum AS x"), "bignum")
        self.assert_refused(duckdb.sql("SELECT [123::bignum] AS x"), "bignum")
