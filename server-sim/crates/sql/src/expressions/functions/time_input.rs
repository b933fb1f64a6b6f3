//! Reads the text of a date or a time with the `DateStyle` and the zone of a PostgreSQL session.

use super::arguments::{ANY, array, kernel, text, values, whole_number};
use super::time_conversions::zone;
use crate::expressions::cast::to_array;
use crate::expressions::function_entry::{Function, Kernel, Outcome};
use crate::values::Value;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::interval::DAY;
use crate::values::time::Zone;
use chrono::{FixedOffset, NaiveDate, NaiveTime, TimeDelta};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_datetime::{self, DateOrder, EPOCH_DAY, Parts, Suffix, has_short_year};

/// Reads the strings in the operand of a cast, and leaves the rest to that cast. The further arguments are the type,
/// the number of the [`DateOrder`], and the zone.
pub(crate) static READ_TIME: Function =
    Function::compiling("CAST TO TIME", &[ANY; 4], ANY, &[1, 2, 3], compile);

fn compile(of: &[Value<'_>]) -> Result<Kernel, Fault> {
    let to = ColumnType::parse(text(&of[1])?)?;
    let number = whole_number(&of[2])?;
    let order = [DateOrder::Dmy, DateOrder::Ymd].into_iter().find(|order| *order as i64 == number);
    let reader = TimeReader { to: to.scalar, order: order.unwrap_or_default(), zone: zone(of, 3)? };
    kernel(move |of| match to.levels {
        0 => reader.operand(&of[0]),
        _ => reader.operand(&to_array(&of[0])?).map(Value::into_owned),
    })
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeReader {
    pub(crate) to: Scalar,
    pub(crate) order: DateOrder,
    pub(crate) zone: Zone,
}

impl TimeReader {
    /// Reads all forms of PostgreSQL, such as `3/14/2024 1:05 PM EST`. Also returns whether the session's zone applied.
    pub(crate) fn read(self, text: &str) -> Option<(Value<'static>, bool)> {
        let read = if self.to == Scalar::Time { pg_datetime::read_time } else { pg_datetime::read };
        let Parts { days, micros, zone: suffix } = read(text, self.order).ok()?;
        let zone = match suffix {
            Some(Suffix::Offset(east)) => Zone::Fixed(FixedOffset::east_opt(east)?),
            Some(Suffix::Name(name)) => Zone::of_setting(name)?.0,
            None => self.zone,
        };
        let date = NaiveDate::from_num_days_from_ce_opt(EPOCH_DAY.checked_add(days.try_into().ok()?)?)?;
        let local = date.and_time(NaiveTime::MIN).checked_add_signed(TimeDelta::microseconds(micros))?;
        match self.to {
            Scalar::Date => Some((Value::Date(date), false)),
            Scalar::Time => (micros < DAY).then(|| (Value::Time(local.time()), false)),
            Scalar::Timestamp => Some((Value::Timestamp(local.and_utc()), false)),
            _ => Some((Value::Timestamp(zone.to_later_utc(local)), suffix.is_none())),
        }
    }

    fn operand<'a>(self, value: &Value<'a>) -> Outcome<'a> {
        if matches!(value, Value::Json(json) if json.starts_with('[')) {
            let elements = values(value)?.into_iter().map(|one| self.operand(&one).map(|new| new.to_json()));
            return array(elements.collect::<Result<Vec<_>, _>>()?);
        }
        let Value::Text(text) = value else { return Ok(value.clone()) };
        let needs_order = has_short_year(text);
        // In UTC, the other forms keep the values of release 0.8, where an offset counts for every type.
        if self.zone.is_utc()
            && !needs_order
            && let Ok(time) = self.to.kind().read(text)
        {
            return Ok(time);
        }
        match self.read(text) {
            Some((time, _)) => Ok(time),
            None if needs_order => Err(order_error(text)),
            None => Ok(value.clone()),
        }
    }
}

pub(crate) fn order_error(text: &str) -> Fault {
    Value::text(text).input_error(SqlState::InvalidDatetime, "a DATE in the order of the session's DateStyle")
}
