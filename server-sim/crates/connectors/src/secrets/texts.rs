//! Finds and masks secrets in text, such as logs and errors.

use super::mask::MASK;
use super::{encoded, urls};
use aho_corasick::{AhoCorasick, AhoCorasickKind};
use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// Shorter secrets are not masked: masking every "1" would garble the log and reveal the secret.
const MIN_SECRET_CHARS: usize = 3;
/// Minimum length at which a line of a multi-line secret is masked on its own.
const MIN_LINE_BYTES: usize = 8;
/// Minimum length of a secret that is searched in base64 and hex. Shorter encodings look like
/// ordinary words or numbers.
const MIN_ENCODED_SECRET_BYTES: usize = 5;
/// Limit for the total size of all patterns. The newest secrets take priority. A service account
/// key takes 100 KB in all its forms.
const MAX_BYTES: usize = 512 << 10;
/// Maximum depth of nested encodings, such as a URL in JSON.
const MAX_ENCODING_LAYERS: usize = 2;

/// A set of secrets that can be masked in text, in any supported encoding. Cheap to clone.
#[derive(Clone, Default)]
pub struct Secrets(Arc<Known>);

#[derive(Default)]
struct Known {
    /// Newest first.
    plain: Vec<String>,
    /// One automaton for all forms, so that a text is scanned only once.
    forms: Option<AhoCorasick>,
    /// Index of the first base64 or hex pattern.
    first_changed: usize,
}

/// Prints only the number of secrets.
impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secrets({})", self.0.plain.len())
    }
}

impl Secrets {
    pub(super) fn new(plain: Vec<String>) -> Secrets {
        let mut known = HashSet::new();
        let mut left = MAX_BYTES;
        let mut is_new = |form: &Vec<u8>| {
            // Skip substrings of the mask, which would be masked again on every pass.
            let is_new = !is_in_mask(form) && form.len() <= left && known.insert(form.clone());
            left -= if is_new { form.len() } else { 0 };
            is_new
        };
        let whole = || plain.iter().map(|secret| secret.trim());
        let lines = whole().flat_map(str::lines).map(str::trim).filter(|line| line.len() >= MIN_LINE_BYTES);
        let texts = whole().filter(|text| text.chars().count() >= MIN_SECRET_CHARS).chain(lines);
        let mut forms: Vec<Vec<u8>> = texts.flat_map(encoded::plain).filter(&mut is_new).collect();
        let first_changed = forms.len();
        let long = whole().filter(|text| text.len() >= MIN_ENCODED_SECRET_BYTES);
        forms.extend(long.flat_map(encoded::changed).filter(&mut is_new));
        // The other automaton kinds use much more memory. This one fails only above 2^31 states.
        let automaton = AhoCorasick::builder().kind(Some(AhoCorasickKind::ContiguousNFA)).build(&forms);
        let forms = automaton.ok().filter(|_| !forms.is_empty());
        Secrets(Arc::new(Known { plain, forms, first_changed }))
    }

    /// Returns the union with `newer`. A replaced secret stays secret.
    #[must_use]
    pub fn and(&self, newer: &Secrets) -> Secrets {
        let (old, new) = (&self.0.plain, &newer.0.plain);
        if old.starts_with(new) {
            return self.clone();
        }
        let old = old.iter().filter(|secret| !new.contains(secret));
        Secrets::new(new.iter().chain(old).cloned().collect())
    }

    /// Masks every secret and every URL password in `text`. Uses memory of about twenty times the
    /// text's size.
    pub fn mask<'a>(&self, text: &'a str) -> Cow<'a, str> {
        let mut found = Vec::new();
        self.find(text.as_bytes(), MAX_ENCODING_LAYERS, &|span| span, &mut found);
        if found.is_empty() {
            return Cow::Borrowed(text);
        }
        found.sort_by_key(|span| span.start);
        let mut masked = String::with_capacity(text.len());
        let mut end = None;
        for Range { start, end: stop } in found {
            let start = text.floor_char_boundary(start);
            // Overlapping and adjacent matches share one mask.
            if end.is_none_or(|end| start > end) {
                masked.push_str(text.get(end.unwrap_or_default()..start).unwrap_or_default());
                masked.push_str(MASK);
            }
            end = end.max(Some(text.ceil_char_boundary(stop)));
        }
        masked.push_str(text.get(end.unwrap_or_default()..).unwrap_or_default());
        Cow::Owned(masked)
    }

    /// Finds secrets in `text` and in its decoded forms. `span` maps a range of `text` to the
    /// original.
    fn find(
        &self,
        text: &[u8],
        layers: usize,
        span: &dyn Fn(Range<usize>) -> Range<usize>,
        found: &mut Vec<Range<usize>>,
    ) {
        for form in self.0.forms.iter().flat_map(|forms| forms.find_overlapping_iter(text)) {
            let (mut start, mut end) = (form.start(), form.end());
            if form.pattern().as_usize() >= self.0.first_changed {
                // The adjacent base64 characters may encode bits of the secret.
                let is_base64 = |at: usize| text.get(at).is_some_and(|byte| encoded::is_base64(*byte));
                start -= usize::from(start > 0 && is_base64(start - 1));
                end += usize::from(is_base64(end));
            }
            add(found, span(start..end));
        }
        urls::passwords(text, urls::ends_in_text).for_each(|password| add(found, span(password)));
        let Some(layers) = layers.checked_sub(1) else { return };
        for decode in [encoded::without_percents, encoded::without_backslashes] {
            if let Some(decoded) = decode(text) {
                self.find(&decoded.text, layers, &|part| span(decoded.span(part)), found);
            }
        }
    }
}

/// Adds a range, and merges it with the last one if they touch.
fn add(found: &mut Vec<Range<usize>>, span: Range<usize>) {
    match found.last_mut() {
        Some(last) if span.start <= last.end && last.start <= span.end => {
            *last = last.start.min(span.start)..last.end.max(span.end);
        }
        _ => found.push(span),
    }
}

fn is_in_mask(form: &[u8]) -> bool {
    form.len() <= MASK.len() && form.iter().all(|byte| MASK.as_bytes().contains(byte))
}
