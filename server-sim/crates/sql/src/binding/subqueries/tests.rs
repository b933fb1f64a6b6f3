//! Tests of subqueries, through SQL text.
