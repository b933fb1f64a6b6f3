//! The values of `DateStyle`: a form of output, and the order of day, month and year.

/// Returns a value such as `ISO, MDY`. A part that `lower` does not name stays as in `current`.
pub(super) fn normalize(lower: &str, current: &str) -> Option<String> {
    let mut form = None;
    let mut order = None;
    let mut others = current.split_once(", ")?;
    for word in lower.split(',').map(str::trim) {
        let earlier = form;
        match word {
            "iso" => form = Some("ISO"),
            "sql" => form = Some("SQL"),
            "postgres" | "postgresql" => form = Some("Postgres"),
            "german" => (form, others.1) = (Some("German"), "DMY"),
            "ymd" => order = Some("YMD"),
            "dmy" | "euro" | "european" => order = Some("DMY"),
            "mdy" | "us" | "noneuro" | "noneuropean" => order = Some("MDY"),
            _ => return None,
        }
        if earlier.is_some() && earlier != form {
            return None;
        }
    }
    Some(format!("{}, {}", form.unwrap_or(others.0), order.unwrap_or(others.1)))
}
