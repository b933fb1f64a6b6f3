//! Reads and writes W3C Trace Context in the attributes of a record.
//!
//! The format is fixed, whatever the global propagator is, so that all languages can read it.

use opentelemetry::trace::{Link, SpanContext, SpanId, TraceFlags, TraceId, TraceState};

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";
/// The default limit of the OpenTelemetry SDKs.
const MAX_LINKS: usize = 128;

type Attributes = [(String, String)];

/// Returns the span in which a record was created. An invalid `traceparent` counts as none.
pub(super) fn extract(attributes: &Attributes) -> Option<SpanContext> {
    let (trace, span, flags) = parse(last(attributes, TRACEPARENT)?)?;
    let state: Option<TraceState> = last(attributes, TRACESTATE).and_then(|state| {
        // The specification allows spaces around entries, and empty entries.
        let entries = state.split(',').filter_map(|entry| entry.trim().split_once('='));
        TraceState::from_key_value(entries).ok()
    });
    Some(SpanContext::new(trace, span, flags, true, state.unwrap_or_default()))
}

/// Returns links to the distinct spans in which these records were created.
pub(super) fn links<'a>(records: impl Iterator<Item = &'a Attributes>) -> Vec<Link> {
    let mut seen = Vec::new();
    let contexts = records.filter_map(|attributes| {
        let parent = last(attributes, TRACEPARENT).filter(|parent| !seen.contains(parent))?;
        extract(attributes).inspect(|_| seen.push(parent))
    });
    contexts.take(MAX_LINKS).map(Link::with_context).collect()
}

/// The attributes that identify a span.
pub(super) struct Carrier(Vec<(String, String)>);

impl Carrier {
    /// Returns `None` for an invalid span, as the API creates without an SDK.
    pub fn of(span: &SpanContext) -> Option<Self> {
        span.is_valid().then(|| {
            let parent = format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags());
            let pairs = [(TRACEPARENT, parent), (TRACESTATE, span.trace_state().header())];
            let present = pairs.into_iter().filter(|(_, value)| !value.is_empty());
            Carrier(present.map(|(name, value)| (name.to_owned(), value)).collect())
        })
    }

    /// Adds the attributes to a record, unless it already has a valid context.
    pub fn inject(&self, attributes: &mut Vec<(String, String)>) {
        if last(attributes, TRACEPARENT).and_then(parse).is_none() {
            attributes.retain(|(name, _)| name != TRACEPARENT && name != TRACESTATE);
            attributes.extend_from_slice(&self.0);
        }
    }
}

/// If a name repeats in a record to append, its last value is stored.
fn last<'a>(attributes: &'a Attributes, name: &str) -> Option<&'a str> {
    attributes.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

fn parse(traceparent: &str) -> Option<(TraceId, SpanId, TraceFlags)> {
    let mut parts = traceparent.trim().split('-');
    let mut hex = |digits: usize| {
        let is_hex = |part: &&str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        u128::from_str_radix(parts.next().filter(|part| part.len() == digits).filter(is_hex)?, 16).ok()
    };
    let version = hex(2)?;
    let trace = hex(32)?;
    let span = hex(16)?;
    let flags = hex(2)?;
    // Later versions may add parts.
    let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || parts.next().is_none());
    let span = u64::try_from(span).ok()?;
    let flags = u8::try_from(flags).ok()?;
    is_valid.then(|| (trace.into(), span.into(), TraceFlags::new(flags)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-00ad6b7169203331-01";

    fn attributes(parent: &str, state: &str) -> Vec<(String, String)> {
        vec![(TRACEPARENT.into(), parent.into()), (TRACESTATE.into(), state.into())]
    }

    #[test]
    fn a_context_replaces_only_an_invalid_one() {
        let carrier = Carrier::of(&extract(&attributes(PARENT, "a=1 ,, b=2")).unwrap()).unwrap();
        let later_version = format!("01{}-more", &PARENT[2..]);
        let mut valid = attributes(&later_version, "c=3");
        carrier.inject(&mut valid);
        assert_eq!(valid, attributes(&later_version, "c=3"));
        for invalid in [
            String::new(),
            PARENT.to_uppercase(),
            format!("{PARENT}-more"),
            PARENT.replacen("00", "ff", 1),
            PARENT.replace("-0af", "-+af"),
            PARENT.replace("00ad6b7169203331", "0000000000000000"),
            PARENT.replace("00ad", "ad"),
        ] {
            let mut replaced = attributes(&invalid, "c=3");
            assert_eq!(extract(&replaced), None, "{invalid}");
            carrier.inject(&mut replaced);
            assert_eq!(replaced, attributes(PARENT, "a=1,b=2"));
        }
        assert!(Carrier::of(&SpanContext::empty_context()).is_none());
    }

    #[test]
    fn links_are_distinct_and_limited() {
        let record = |index: usize| attributes(&format!("{}{:016x}-01", &PARENT[..36], index / 2), "");
        let records: Vec<_> = (0..1000).map(record).collect();
        let spans =
            links(records.iter().map(Vec::as_slice)).into_iter().map(|link| link.span_context.span_id());
        assert!(spans.eq((1..=128_u64).map(SpanId::from)));
    }
}
