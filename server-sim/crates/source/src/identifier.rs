//! Splits lists of qualified names, as users type them.

/// One part of a qualified name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identifier {
    pub text: String,
    pub is_quoted: bool,
}

/// Splits at commas, and each name at dots. Any of `quotes` can enclose a part, and is doubled within it.
pub fn split(mut text: &str, quotes: &[char]) -> Option<Vec<Vec<Identifier>>> {
    let mut names = vec![Vec::new()];
    loop {
        let (identifier, rest) = first(text.trim_start(), quotes)?;
        names.last_mut()?.push(identifier);
        let mut rest = rest.trim_start().chars();
        match rest.next() {
            None => return Some(names),
            Some(',') => names.push(Vec::new()),
            Some('.') => {}
            Some(_) => return None,
        }
        text = rest.as_str();
    }
}

/// Returns the identifier at the start of `text`, and the rest.
fn first<'a>(text: &'a str, quotes: &[char]) -> Option<(Identifier, &'a str)> {
    let quoted = quotes.iter().find_map(|&quote| Some((quote, text.strip_prefix(quote)?)));
    let (name, rest) = match quoted {
        Some((quote, mut rest)) => {
            let mut name = String::new();
            loop {
                let (part, after) = rest.split_once(quote)?;
                name.push_str(part);
                let Some(after) = after.strip_prefix(quote) else { break (name, after) };
                name.push(quote);
                rest = after;
            }
        }
        None => {
            let is_end = |letter| matches!(letter, ',' | '.') || quotes.contains(&letter);
            let (name, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
            (name.trim_end().to_owned(), rest)
        }
    };
    let is_valid = !name.is_empty() && !name.contains('\0');
    is_valid.then_some((Identifier { text: name, is_quoted: quoted.is_some() }, rest))
}
