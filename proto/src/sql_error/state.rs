//! The kinds of SQL errors, with their codes from appendix A of PostgreSQL's manual.

macro_rules! states {
    ($($name:ident = $code:literal,)*) => {
        /// The kind of an error.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum SqlState {
            $($name,)*
        }

        impl SqlState {
            /// Returns the SQLSTATE.
            pub fn code(self) -> &'static str {
                match self {
                    $(SqlState::$name => $code,)*
                }
            }

            /// Returns `None` for a code that this release does not raise.
            pub fn of_code(code: &str) -> Option<SqlState> {
                match code {
                    $($code => Some(SqlState::$name),)*
                    _ => None,
                }
            }
        }
    };
}

states! {
    Unsupported = "0A000",
    CardinalityViolation = "21000",
    DataException = "22000",
    StringTooLong = "22001",
    OutOfRange = "22003",
    InvalidDatetime = "22007",
    DivisionByZero = "22012",
    InvalidRegularExpression = "2201B",
    InvalidPowerArgument = "2201F",
    InvalidLimit = "2201W",
    InvalidOffset = "2201X",
    InvalidParameterValue = "22023",
    InvalidText = "22P02",
    NotNullViolation = "23502",
    UniqueViolation = "23505",
    InvalidAuthorization = "28000",
    DependentObjects = "2BP01",
    UndefinedSchema = "3F000",
    InvalidStatement = "42000",
    InsufficientPrivilege = "42501",
    SyntaxError = "42601",
    InvalidName = "42602",
    DuplicateColumn = "42701",
    AmbiguousColumn = "42702",
    UndefinedColumn = "42703",
    UndefinedObject = "42704",
    DuplicateObject = "42710",
    DuplicateAlias = "42712",
    GroupingError = "42803",
    DatatypeMismatch = "42804",
    WrongObjectType = "42809",
    CannotCoerce = "42846",
    UndefinedFunction = "42883",
    UndefinedTable = "42P01",
    UndefinedParameter = "42P02",
    DuplicateTable = "42P07",
    InvalidColumnReference = "42P10",
    IndeterminateDatatype = "42P18",
    WindowingError = "42P20",
    InsufficientResources = "53000",
    OutOfMemory = "53200",
    LimitExceeded = "54000",
    WrongObjectState = "55000",
    QueryCanceled = "57014",
    CannotConnectNow = "57P03",
    InternalError = "XX000",
    DataCorrupted = "XX001",
}
