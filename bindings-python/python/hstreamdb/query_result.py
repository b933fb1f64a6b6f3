"""The result of `execute`."""

from typing import Any, Iterable, List, Optional, TypeVar

from ._pandas import frame_of_rows
from .reports import QueryWarning

Row = TypeVar("Row")


class QueryResult(List[Row]):
    """The list of a statement's rows, with its outcome. A change has rows only with `RETURNING`: check `row_count`."""

    def __init__(
        self,
        rows: Iterable[Row] = (),
        row_count: Optional[int] = None,
        columns: Iterable[str] = (),
        warnings: Iterable[QueryWarning] = (),
    ) -> None:
        super().__init__(rows)
        #: The number of rows that were changed, appended or selected. `None` for other statements, with
        #: `WAIT = FALSE`, and if the token may not read the table.
        self.row_count = row_count
        #: The names of the columns, in order.
        self.columns = list(columns)
        #: The warnings that the call has issued.
        self.warnings = list(warnings)

    def __repr__(self) -> str:
        # Without the count, a successful change would look like a query without rows.
        if self.row_count is None or (self.columns and self.row_count == len(self)):
            return super().__repr__()
        return f"QueryResult({super().__repr__()}, row_count={self.row_count})"

    @property
    def rows(self) -> List[Row]:
        """The rows, which are this list."""
        return self

    def to_pandas(self) -> Any:
        """Returns the rows as a pandas frame. `select(...).to_pandas()` also keeps the declared types of the columns.

        Raises `TypeError` if the rows are the models of a codec.
        """
        if self and not isinstance(self[0], dict):
            raise TypeError("to_pandas needs rows that are dicts; call execute without a codec")
        return frame_of_rows(list(self), self.columns or None)
