//! A bound aggregate function, which creates the column for its states.

use super::accumulator::{Accumulator, Stored};
use super::bits::Bits;
use super::collect::{Collect, CollectFields};
use super::column::{Column, Inputs, States};
use super::distinct::DistinctHashes;
use super::exact_codec;
use super::extremes::Extremes;
use super::first_last::Pick;
use super::hyperloglog::HyperLogLog;
use super::min_max::{MinMax, Top};
use super::mode::Mode;
use super::moments::{Bivariate, Variance};
use super::numbers::{Average, Count, Sum};
use super::occurrences::Occurrences;
use super::paged::{Duplicates, Paged};
use super::percentile::{Fractions, Percentile};
use super::quantile_sketch::ApproximatePercentile;
use super::reversible_sum::ReversibleSum;
use crate::expressions::sort_key::Direction;
use crate::state::state_codec;
use crate::values::{Value, quoted};
use hstream_query::engine::StateFormat;

/// An aggregate function with its constant arguments and modifiers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Function {
    pub(super) kind: Kind,
    pub(super) is_distinct: bool,
    /// The directions of the sort keys, which follow the arguments in the inputs.
    pub(super) order: Vec<Direction>,
    pub(super) inputs: Inputs,
    /// See [`Function::determined`].
    pub(super) is_determined: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kind {
    Count,
    Sum,
    Average,
    Min,
    Max,
    /// `TOPK`, with its `k`.
    Top(usize),
    First,
    Last,
    MinBy,
    MaxBy,
    Variance(Variance),
    Bivariate(Bivariate),
    Bits(Bits),
    Percentile(Percentile),
    ApproximatePercentile(Fractions),
    Mode {
        is_descending: bool,
    },
    ArrayAgg,
    ObjectAgg,
    /// `STRING_AGG`, with its separator.
    StringAgg(String),
    ApproximateCount,
}

/// How an aggregate follows rows that are replaced or withdrawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retraction {
    /// Its column removes the row.
    Subtract,
    /// Its state is bounded, so the states of the unchanged rows can be merged again.
    Merge,
    /// It adds all remaining rows again, in order of arrival.
    Rebuild,
}

impl Kind {
    /// The canonical name and the constant arguments. They are stored, so they must never change.
    fn identity(&self) -> String {
        let listed = |fractions: &Fractions| match fractions {
            Fractions::One(fraction) => format!("{fraction}"),
            Fractions::Several(all) => {
                format!("[{}]", all.iter().map(f64::to_string).collect::<Vec<_>>().join(","))
            }
        };
        let direction = |is_descending: bool| if is_descending { " DESC" } else { "" };
        let name = match self {
            Kind::Count => "COUNT",
            Kind::Sum => "SUM",
            Kind::Average => "AVG",
            Kind::Min => "MIN",
            Kind::Max => "MAX",
            Kind::Top(count) => return format!("TOPK {count}"),
            Kind::First => "FIRST",
            Kind::Last => "LAST",
            Kind::MinBy => "MIN_BY",
            Kind::MaxBy => "MAX_BY",
            Kind::Variance(Variance { is_sample: true, is_root: false }) => "VAR_SAMP",
            Kind::Variance(Variance { is_sample: false, is_root: false }) => "VAR_POP",
            Kind::Variance(Variance { is_sample: true, is_root: true }) => "STDDEV_SAMP",
            Kind::Variance(Variance { is_sample: false, is_root: true }) => "STDDEV_POP",
            Kind::Bivariate(Bivariate::Correlation) => "CORR",
            Kind::Bivariate(Bivariate::SampleCovariance) => "COVAR_SAMP",
            Kind::Bivariate(Bivariate::PopulationCovariance) => "COVAR_POP",
            Kind::Bivariate(Bivariate::Slope) => "REGR_SLOPE",
            Kind::Bivariate(Bivariate::Intercept) => "REGR_INTERCEPT",
            Kind::Bits(Bits::BoolAnd) => "BOOL_AND",
            Kind::Bits(Bits::BoolOr) => "BOOL_OR",
            Kind::Bits(Bits::And) => "BIT_AND",
            Kind::Bits(Bits::Or) => "BIT_OR",
            Kind::Bits(Bits::Xor) => "BIT_XOR",
            Kind::Percentile(Percentile { fractions, is_continuous, is_descending }) => {
                let name = if *is_continuous { "PERCENTILE_CONT" } else { "PERCENTILE_DISC" };
                return format!("{name} {}{}", listed(fractions), direction(*is_descending));
            }
            Kind::ApproximatePercentile(fractions) => {
                return format!("APPROX_PERCENTILE {}", listed(fractions));
            }
            Kind::Mode { is_descending } => return format!("MODE{}", direction(*is_descending)),
            Kind::ArrayAgg => "ARRAY_AGG",
            Kind::ObjectAgg => "JSON_OBJECT_AGG",
            Kind::StringAgg(separator) => return format!("STRING_AGG {}", quoted(separator)),
            Kind::ApproximateCount => "APPROX_COUNT_DISTINCT",
        };
        name.to_owned()
    }

    /// Whether the function receives NULL values, unless the call says `IGNORE NULLS`.
    pub(super) fn respects_nulls(&self) -> bool {
        matches!(self, Kind::First | Kind::Last | Kind::ArrayAgg)
    }
}

impl Function {
    /// Notes for `FIRST` or `LAST` that all rows of a group have equal values, so that any of them is the result.
    pub(crate) fn determined(self) -> Function {
        Function { is_determined: true, ..self }
    }

    /// Identifies the function in stored state. It is the same for all aliases, and must never change.
    pub(crate) fn identity(&self) -> String {
        let mut identity = self.kind.identity();
        let mut add = |applies: bool, words: &str| identity.push_str(if applies { words } else { "" });
        add(self.is_distinct, " DISTINCT");
        add(self.kind.respects_nulls() && self.inputs.required > 0, " IGNORE NULLS");
        for direction in &self.order {
            add(true, if direction.is_descending { " DESC" } else { " ASC" });
            add(direction.nulls_first, " NULLS FIRST");
        }
        add(self.inputs.has_filter, " FILTER");
        identity
    }

    /// The indexes of the inputs by whose order the function chooses or arranges values.
    pub(crate) fn ordered_inputs(&self) -> std::ops::Range<usize> {
        match self.kind {
            Kind::Min | Kind::Max | Kind::Top(_) | Kind::Percentile(_) => 0..1,
            Kind::MinBy | Kind::MaxBy => 1..2,
            _ => self.inputs.values.saturating_sub(self.order.len())..self.inputs.values,
        }
    }

    /// Whether the result depends on the order in which the rows arrive.
    pub(crate) fn follows_arrival(&self) -> bool {
        matches!(self.kind, Kind::First | Kind::Last | Kind::ArrayAgg | Kind::ObjectAgg | Kind::StringAgg(_))
            && self.order.is_empty()
            && !self.is_determined
    }

    /// Whether merging the states of consecutive rows gives their result, in a time that does not depend on their
    /// number.
    pub(crate) fn merges_cheaply(&self) -> bool {
        use Kind::{ApproximateCount, Average, Bits, Bivariate, Count, Max, Min, Sum, Variance};
        let is_plain = matches!(
            self.kind,
            Count | Sum | Average | Min | Max | Variance(_) | Bivariate(_) | Bits(_) | ApproximateCount
        );
        is_plain && !self.is_distinct || matches!(self.kind, Kind::Top(_))
    }

    /// For `FIRST` and `LAST` without sort keys: whether the result is the value of the last accepted row.
    pub(crate) fn picks_last_row(&self) -> Option<bool> {
        (matches!(self.kind, Kind::First | Kind::Last) && self.order.is_empty())
            .then(|| self.kind == Kind::Last)
    }

    /// Whether a row with these inputs passes `FILTER` and has the required values.
    pub(crate) fn accepts(&self, inputs: &[Value<'_>]) -> bool {
        self.inputs.accepted(inputs).is_some()
    }

    /// Creates an empty state column. The format matters only for the aggregates that both formats have.
    pub(crate) fn column(&self, format: StateFormat) -> Box<dyn Column> {
        let inputs = self.inputs;
        let is_distinct = self.is_distinct;
        let order = self.order.clone();
        let by = |is_descending| vec![Direction { is_descending, nulls_first: false }];
        match self.kind.clone() {
            Kind::Count if is_distinct && format.lists_distinct_hashes() => {
                States::of(DistinctHashes, inputs)
            }
            Kind::Count if is_distinct => Paged::of(Count, inputs, Duplicates::SkippedAndCounted),
            Kind::Count => States::of(Count, inputs),
            Kind::Sum => self.bounded(Sum(format)),
            Kind::Average => self.bounded(Average(Sum(format))),
            Kind::Min => States::of(MinMax::<false>(format), inputs),
            Kind::Max => States::of(MinMax::<true>(format), inputs),
            Kind::Top(count) => States::of(Top { count, is_distinct, format }, inputs),
            Kind::First => States::of(Pick::new(false, order, false), inputs),
            Kind::Last => States::of(Pick::new(true, order, false), inputs),
            Kind::MinBy => States::of(Pick::new(false, by(false), true), inputs),
            Kind::MaxBy => States::of(Pick::new(false, by(true), true), inputs),
            Kind::Variance(variance) => self.bounded(variance),
            Kind::Bivariate(bivariate) => States::of(bivariate, inputs),
            Kind::Bits(bits) => self.bounded(bits),
            Kind::Percentile(percentile) => self.paged(percentile),
            Kind::ApproximatePercentile(fractions) => self.bounded(ApproximatePercentile(fractions)),
            Kind::Mode { is_descending } => self.paged(Mode(Direction { is_descending, nulls_first: false })),
            Kind::ArrayAgg => self.paged(Collect { separator: None, order }),
            Kind::ObjectAgg => self.paged(CollectFields),
            Kind::StringAgg(separator) => self.paged(Collect { separator: Some(separator), order }),
            Kind::ApproximateCount => States::of(HyperLogLog, inputs),
        }
    }

    pub(crate) fn retraction(&self) -> Retraction {
        match self.kind {
            Kind::Count if self.is_distinct => Retraction::Subtract,
            Kind::Top(_) => Retraction::Merge,
            Kind::Percentile(_)
            | Kind::Mode { .. }
            | Kind::ArrayAgg
            | Kind::ObjectAgg
            | Kind::StringAgg(_) => Retraction::Rebuild,
            _ if self.is_distinct => Retraction::Rebuild,
            _ => Retraction::Merge,
        }
    }

    /// Creates an empty state column for [`Function::retraction`].
    pub(crate) fn retractable_column(&self) -> Box<dyn Column> {
        match self.retraction() {
            Retraction::Subtract => States::of(Occurrences, self.inputs),
            Retraction::Merge | Retraction::Rebuild => self.column(StateFormat::Exact),
        }
    }

    /// Creates a column whose [`Column::remove_row`] exactly undoes a row, if the function has one.
    ///
    /// Stored plans depend on which functions have one, so a further function needs a feature.
    pub(crate) fn reversible_column(&self) -> Option<Box<dyn Column>> {
        // The operator applies `FILTER` before it counts a value.
        let inputs = if self.counts_values() { Inputs::SINGLE } else { self.inputs };
        Some(match self.kind {
            _ if self.inputs.values > 1 => return None,
            _ if self.is_determined => States::of(Extremes::<true>::OfAny, inputs),
            Kind::Count => States::of(Count, inputs),
            Kind::Sum => States::of(ReversibleSum { is_average: false }, inputs),
            Kind::Average => States::of(ReversibleSum { is_average: true }, inputs),
            Kind::Min => States::of(Extremes::<false>::OfOrdered, inputs),
            Kind::Max => States::of(Extremes::<true>::OfOrdered, inputs),
            _ => return None,
        })
    }

    /// Whether the reversible column must get each value of a group only once, and has no stored state of its own.
    pub(crate) fn counts_values(&self) -> bool {
        self.is_distinct || self.is_determined || matches!(self.kind, Kind::Min | Kind::Max)
    }

    /// Writes the bytes under which a value is [counted](Function::counts_values).
    pub(crate) fn write_counted(&self, out: &mut Vec<u8>, value: &Value<'_>) {
        match self.kind {
            _ if self.is_determined => exact_codec::write(out, value),
            // The result has the scale of a current row.
            Kind::Min | Kind::Max => state_codec::write_exact(out, value),
            _ => state_codec::write(out, value),
        }
    }

    /// Creates the column of an accumulator whose state is bounded, unless it must remember distinct values.
    fn bounded(&self, accumulator: impl Stored) -> Box<dyn Column> {
        if self.is_distinct { self.paged(accumulator) } else { States::of(accumulator, self.inputs) }
    }

    fn paged(&self, accumulator: impl Accumulator) -> Box<dyn Column> {
        Paged::of(
            accumulator,
            self.inputs,
            if self.is_distinct { Duplicates::Skipped } else { Duplicates::Kept },
        )
    }
}
