//! The values of `search_path`.

/// Returns the names of the schemas. Those without quotes are folded to lower case.
pub(super) fn schemas(path: &str) -> Vec<String> {
    let mut is_quoted = false;
    let items = path.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    });
    let name = |item: &str| match item.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => item.to_ascii_lowercase(),
    };
    items.map(str::trim).map(name).filter(|name| !name.is_empty()).collect()
}

/// The relations of `information_schema` always need their schema, so a path that is meant for them is refused.
pub(super) fn is_supported(path: &str) -> bool {
    let schemas = schemas(path);
    let has = |name: &str| schemas.iter().any(|schema| schema == name);
    has("public") || !has("information_schema")
}
