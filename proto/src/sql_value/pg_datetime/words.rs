//! The English words in dates, and the abbreviations of time zones.

pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// Minutes east of UTC. `IST` is left out, because PostgreSQL takes it for Israel while India and Ireland write it too.
const ABBREVIATIONS: &[(i32, &[&str])] = &[
    (0, &["Z", "UTC", "GMT", "UT", "UCT", "ZULU", "WET"]),
    (-600, &["HST"]),
    (-540, &["AKST"]),
    (-480, &["PST", "AKDT"]),
    (-420, &["MST", "PDT"]),
    (-360, &["CST", "MDT"]),
    (-300, &["EST", "CDT", "COT", "PET"]),
    (-240, &["AST", "EDT", "BOT"]),
    (-210, &["NST"]),
    (-180, &["ADT", "BRT", "CLST", "UYT"]),
    (-150, &["NDT"]),
    (-120, &["BRST"]),
    (60, &["CET", "MET", "MEZ", "BST", "WAT"]),
    (120, &["CEST", "MEST", "MESZ", "EET", "SAST"]),
    (180, &["EEST", "EAT", "IDT"]),
    (270, &["AFT"]),
    (300, &["PKT", "UZT"]),
    (345, &["NPT"]),
    (360, &["BDT"]),
    (420, &["ICT"]),
    (480, &["HKT", "MYT", "PHT", "AWST"]),
    (540, &["JST", "KST"]),
    (570, &["ACST"]),
    (600, &["AEST"]),
    (630, &["ACDT"]),
    (660, &["AEDT"]),
    (720, &["NZST", "FJT"]),
    (780, &["NZDT"]),
];

/// A word other than a zone.
pub(super) enum Word {
    Month(i32),
    /// The `T` of ISO 8601.
    BeforeClock,
    Half {
        is_afternoon: bool,
    },
    Era {
        is_before: bool,
    },
    /// A weekday, `at` or `on`.
    Filler,
}

impl Word {
    pub(super) fn of(word: &[u8]) -> Option<Word> {
        let is = |known: &str| word.eq_ignore_ascii_case(known.as_bytes());
        let shortens = |name: &&str| name.get(..word.len()).is_some_and(is);
        match word.len() {
            1 if is("T") => Some(Word::BeforeClock),
            2 if is("AM") || is("PM") => Some(Word::Half { is_afternoon: is("PM") }),
            2 if is("AD") || is("BC") => Some(Word::Era { is_before: is("BC") }),
            ..=2 => (is("at") || is("on")).then_some(Word::Filler),
            _ if WEEKDAYS.iter().any(shortens) => Some(Word::Filler),
            _ => MONTHS.iter().position(shortens).map(|index| Word::Month(index as i32 + 1)),
        }
    }
}

/// Returns seconds east of UTC. An abbreviation has one offset all year, although the zone `CET` has summer time.
pub(super) fn offset_of(abbreviation: &str) -> Option<i32> {
    let has_it = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(abbreviation));
    ABBREVIATIONS.iter().find(|(_, names)| has_it(names)).map(|(minutes, _)| minutes * 60)
}
