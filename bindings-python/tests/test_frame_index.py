"""Tests that the index of a pandas frame is stored whatever its values are."""

from table_case import TableCase, library


class FrameIndex(TableCase):
    def setUp(self):
        self.pd, self.pa = library("pandas"), library("pyarrow")
        super().setUp()
        self.frame = self.pd.DataFrame({"v": [1, 2]}, index=self.pd.RangeIndex(950, 0, -943, name="id"))

    def stored(self, table, **options):
        self.new_stream()
        self.append(table, **options)
        return [record.value() for record in self.records()]

    def test_a_named_range_is_a_column(self):
        frame, rows = self.frame, [{"id": 950, "v": 1}, {"id": 7, "v": 2}]
        for table in [
            frame,
            self.pd.DataFrame(rows).set_index("id"),
            self.pd.DataFrame(rows).set_index(["id", "v"]),
            frame.assign(id=frame.index),
            self.pa.Table.from_pandas(frame),
            self.pa.RecordBatch.from_pandas(frame),
        ]:
            self.assertEqual(self.stored(table, key="id"), rows)
            self.assertEqual([record.key for record in self.records()], ["950", "7"])
        self.assertEqual(self.stored(frame[[]]), [{"id": 950}, {"id": 7}])
        self.assertEqual(self.stored(frame.assign(id=0))[0], {"__index_level_0__": 950, "id": 0, "v": 1})
        self.assertEqual(self.stored(frame.rename_axis(None)), [{"v": 1}, {"v": 2}])
        self.assertEqual(self.stored(frame[:0]), [])

    def test_a_range_that_may_describe_other_rows_is_reported(self):
        rest = self.pa.table(self.frame).slice(1)
        for table in rest, rest.to_reader():
            with self.assertLogs("hstreamdb", "WARNING") as logs:
                self.assertEqual(self.stored(table), [{"v": 2}])
            self.assertIn('index "id" is not stored', logs.output[0])
        with self.assertLogs("hstreamdb", "WARNING") as logs:
            self.stored(self.pa.table(self.frame).sort_by([("v", "descending")]))
        self.assertIn("restored by position", logs.output[0])
