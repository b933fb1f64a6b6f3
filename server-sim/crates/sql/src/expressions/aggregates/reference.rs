//! The names and documentation of the aggregate functions.

/// The documentation of one aggregate. The example reads one group in which `x` is 1, 4, 4, null, 2 and `t` is 1 to 5.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    /// The canonical name, and then its aliases.
    pub(crate) names: &'static [&'static str],
    pub(crate) signature: &'static str,
    pub(crate) description: &'static str,
    #[cfg_attr(not(test), expect(dead_code, reason = "tests run the examples and generate the reference"))]
    pub(crate) example: &'static str,
    #[cfg_attr(not(test), expect(dead_code, reason = "tests run the examples and generate the reference"))]
    pub(crate) result: &'static str,
}

/// All names and aliases, in upper case.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    REFERENCE.iter().flat_map(|entry| entry.names).copied()
}

/// Resolves an alias.
pub(super) fn canonical(name: &str) -> Option<&'static str> {
    REFERENCE.iter().find(|entry| entry.names.contains(&name))?.names.first().copied()
}

pub(crate) const REFERENCE: &[Entry] = &[
    Entry {
        names: &["COUNT"],
        signature: "COUNT(* | [DISTINCT] x)",
        description: "The number of rows, of values that are not NULL, or of distinct values.",
        example: "COUNT(DISTINCT x)",
        result: "3",
    },
    Entry {
        names: &["COUNT_IF", "COUNTIF"],
        signature: "COUNT_IF(condition)",
        description: "The number of rows for which the condition is TRUE.",
        example: "COUNT_IF(x > 1)",
        result: "3",
    },
    Entry {
        names: &["APPROX_COUNT_DISTINCT", "COUNT_DISTINCT", "APPROX_DISTINCT"],
        signature: "APPROX_COUNT_DISTINCT(x)",
        description: "The number of distinct values: exact up to 256, and then with a standard error of 1.6 %.",
        example: "APPROX_COUNT_DISTINCT(x)",
        result: "3",
    },
    Entry {
        names: &["SUM"],
        signature: "SUM(x)",
        description: "The sum of numbers or intervals, which is exact for INTEGERs and DECIMALs.",
        example: "SUM(x) FILTER (WHERE t > 1)",
        result: "10",
    },
    Entry {
        names: &["AVG", "MEAN"],
        signature: "AVG(x)",
        description: "The mean of numbers or intervals.",
        example: "AVG(x)",
        result: "2.75",
    },
    Entry {
        names: &["MIN"],
        signature: "MIN(x)",
        description: "The smallest value.",
        example: "MIN(x)",
        result: "1",
    },
    Entry {
        names: &["MAX"],
        signature: "MAX(x)",
        description: "The largest value.",
        example: "MAX(x)",
        result: "4",
    },
    Entry {
        names: &["TOPK"],
        signature: "TOPK(x, k)",
        description: "An array of the `k` largest values, for `k` up to 1000.",
        example: "TOPK(x, 3)",
        result: "[4,4,2]",
    },
    Entry {
        names: &["TOPKDISTINCT"],
        signature: "TOPKDISTINCT(x, k)",
        description: "An array of the `k` largest distinct values.",
        example: "TOPKDISTINCT(x, 3)",
        result: "[4,2,1]",
    },
    Entry {
        names: &["FIRST", "FIRST_VALUE"],
        signature: "FIRST(x [ORDER BY …])",
        description: "The value of the first row, which may be NULL unless you add `IGNORE NULLS`.",
        example: "FIRST(x ORDER BY t DESC)",
        result: "2",
    },
    Entry {
        names: &["LAST", "LAST_VALUE"],
        signature: "LAST(x [ORDER BY …])",
        description: "The value of the last row, which may be NULL unless you add `IGNORE NULLS`.",
        example: "LAST(x)",
        result: "2",
    },
    Entry {
        names: &["EARLIEST_BY_OFFSET", "ANY_VALUE", "ARBITRARY"],
        signature: "EARLIEST_BY_OFFSET(x)",
        description: "The first value that is not NULL.",
        example: "ANY_VALUE(x)",
        result: "1",
    },
    Entry {
        names: &["LATEST_BY_OFFSET"],
        signature: "LATEST_BY_OFFSET(x)",
        description: "The last value that is not NULL.",
        example: "LATEST_BY_OFFSET(x) FILTER (WHERE t < 5)",
        result: "4",
    },
    Entry {
        names: &["MIN_BY", "ARG_MIN", "ARGMIN"],
        signature: "MIN_BY(x, key)",
        description: "The `x` of the first row with the smallest key, among rows in which neither is NULL.",
        example: "MIN_BY(t, x)",
        result: "1",
    },
    Entry {
        names: &["MAX_BY", "ARG_MAX", "ARGMAX"],
        signature: "MAX_BY(x, key)",
        description: "The `x` of the first row with the largest key, among rows in which neither is NULL.",
        example: "MAX_BY(t, x)",
        result: "2",
    },
    Entry {
        names: &["VAR_SAMP", "VARIANCE"],
        signature: "VAR_SAMP(x)",
        description: "The sample variance.",
        example: "VAR_SAMP(t)",
        result: "2.5",
    },
    Entry {
        names: &["VAR_POP"],
        signature: "VAR_POP(x)",
        description: "The population variance.",
        example: "VAR_POP(t)",
        result: "2",
    },
    Entry {
        names: &["STDDEV_SAMP", "STDDEV", "STDDEV_SAMPLE"],
        signature: "STDDEV_SAMP(x)",
        description: "The sample standard deviation.",
        example: "STDDEV_SAMP(x)",
        result: "1.5",
    },
    Entry {
        names: &["STDDEV_POP"],
        signature: "STDDEV_POP(x)",
        description: "The population standard deviation.",
        example: "STDDEV_POP(x) FILTER (WHERE t < 3)",
        result: "1.5",
    },
    Entry {
        names: &["CORR", "CORRELATION"],
        signature: "CORR(y, x)",
        description: "The correlation coefficient.",
        example: "CORR(10 - t, t)",
        result: "-1",
    },
    Entry {
        names: &["COVAR_SAMP"],
        signature: "COVAR_SAMP(y, x)",
        description: "The sample covariance.",
        example: "COVAR_SAMP(2 * t, t)",
        result: "5",
    },
    Entry {
        names: &["COVAR_POP"],
        signature: "COVAR_POP(y, x)",
        description: "The population covariance.",
        example: "COVAR_POP(2 * t, t)",
        result: "4",
    },
    Entry {
        names: &["REGR_SLOPE"],
        signature: "REGR_SLOPE(y, x)",
        description: "The slope of the least-squares line.",
        example: "REGR_SLOPE(2 * t + 1, t)",
        result: "2",
    },
    Entry {
        names: &["REGR_INTERCEPT"],
        signature: "REGR_INTERCEPT(y, x)",
        description: "The intercept of the least-squares line.",
        example: "REGR_INTERCEPT(2 * t + 1, t)",
        result: "1",
    },
    Entry {
        names: &["BOOL_AND", "EVERY"],
        signature: "BOOL_AND(condition)",
        description: "Whether all values are TRUE.",
        example: "BOOL_AND(x > 1)",
        result: "false",
    },
    Entry {
        names: &["BOOL_OR"],
        signature: "BOOL_OR(condition)",
        description: "Whether any value is TRUE.",
        example: "BOOL_OR(x > 1)",
        result: "true",
    },
    Entry {
        names: &["BIT_AND"],
        signature: "BIT_AND(x)",
        description: "The bitwise AND of integers.",
        example: "BIT_AND(x)",
        result: "0",
    },
    Entry {
        names: &["BIT_OR"],
        signature: "BIT_OR(x)",
        description: "The bitwise OR of integers.",
        example: "BIT_OR(x)",
        result: "7",
    },
    Entry {
        names: &["BIT_XOR"],
        signature: "BIT_XOR(x)",
        description: "The bitwise exclusive OR of integers.",
        example: "BIT_XOR(x)",
        result: "3",
    },
    Entry {
        names: &["MEDIAN"],
        signature: "MEDIAN(x)",
        description: "The middle value, or the mean of the two middle values.",
        example: "MEDIAN(x)",
        result: "3",
    },
    Entry {
        names: &["PERCENTILE_CONT", "QUANTILE_CONT", "PERCENTILE"],
        signature: "PERCENTILE_CONT(fraction) WITHIN GROUP (ORDER BY x)",
        description: "The interpolated percentile at a fraction or an array of fractions, also written `QUANTILE_CONT(x, fraction)`.",
        example: "PERCENTILE_CONT(0.25) WITHIN GROUP (ORDER BY x)",
        result: "1.75",
    },
    Entry {
        names: &["PERCENTILE_DISC", "QUANTILE_DISC", "QUANTILE"],
        signature: "PERCENTILE_DISC(fraction) WITHIN GROUP (ORDER BY x)",
        description: "The first value at or above a fraction of the values, also written `QUANTILE_DISC(x, fraction)`.",
        example: "QUANTILE_DISC(x, [0.5, 0.9])",
        result: "[2,4]",
    },
    Entry {
        names: &["APPROX_PERCENTILE", "APPROX_QUANTILE", "PERCENTILE_APPROX"],
        signature: "APPROX_PERCENTILE(x, fraction)",
        description: "An estimate of `PERCENTILE_DISC` in bounded memory, which is exact up to 1024 distinct numbers.",
        example: "APPROX_PERCENTILE(x, 0.5)",
        result: "2",
    },
    Entry {
        names: &["MODE"],
        signature: "MODE(x)",
        description: "The most frequent value, and the smallest one in a tie.",
        example: "MODE() WITHIN GROUP (ORDER BY x)",
        result: "4",
    },
    Entry {
        names: &["ARRAY_AGG", "COLLECT_LIST", "LIST", "JSON_AGG", "JSONB_AGG"],
        signature: "ARRAY_AGG(x [ORDER BY …])",
        description: "An array of all values, including NULLs.",
        example: "ARRAY_AGG(x ORDER BY t DESC)",
        result: "[2,null,4,4,1]",
    },
    Entry {
        names: &["JSON_OBJECT_AGG", "JSONB_OBJECT_AGG", "JSON_GROUP_OBJECT"],
        signature: "JSON_OBJECT_AGG(name, x)",
        description: "An object with the last `x` for each name, which may be NULL.",
        example: "JSON_OBJECT_AGG(x, t)",
        result: r#"{"1":1,"2":5,"4":3}"#,
    },
    Entry {
        names: &["COLLECT_SET"],
        signature: "COLLECT_SET(x)",
        description: "A sorted array of the distinct values that are not NULL.",
        example: "COLLECT_SET(x)",
        result: "[1,2,4]",
    },
    Entry {
        names: &["STRING_AGG", "LISTAGG", "GROUP_CONCAT"],
        signature: "STRING_AGG(x [, separator] [ORDER BY …])",
        description: "The values as text, joined by a constant separator or a comma.",
        example: "STRING_AGG(x, '-' ORDER BY x)",
        result: r#""1-2-4-4""#,
    },
];
