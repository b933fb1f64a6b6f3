//! The tags of the values that JSON lacks.

rustler::atoms! { date, time, timestamp, interval, decimal, bytes }
