//! The options of a configuration file as they were meant, and why Core skips some. Source: Core's `common/config.cpp`.

/// A byte order mark, and spaces that come along from web pages.
const INVISIBLE: [char; 4] = ['\u{feff}', '\0', '\u{200b}', '\u{a0}'];

/// A line with an option.
pub(super) struct Line {
    pub number: usize,
    /// The section as it was meant, or "".
    pub section: String,
    /// The option as it was meant.
    pub option: String,
    /// The value as it was meant.
    pub value: String,
    /// The value as Core reads it.
    pub written: String,
    /// Whether the line is UTF-8, apart from its comment.
    pub is_utf8: bool,
    pub has_invisible_name: bool,
    /// Why Core skips the line, and the fix.
    pub fault: Option<String>,
}

pub(super) fn parse(bytes: &[u8]) -> Vec<Line> {
    let (mut lines, mut header) = (Vec::new(), String::new());
    for (number, line) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
        let line = line.split(|byte| *byte == b'#').next().unwrap_or_default().trim_ascii();
        let (is_utf8, line) = (str::from_utf8(line).is_ok(), String::from_utf8_lossy(line));
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            name.clone_into(&mut header);
        } else if let Some((key, value)) = line.split_once('=') {
            let key = key.trim_ascii();
            let (section, option) = key.split_once('.').filter(|_| header.is_empty()).unwrap_or((&header, key));
            lines.push(Line {
                number,
                section: meant(section),
                option: meant(option),
                value: value.replace(INVISIBLE, "").trim().to_owned(),
                written: value.trim_ascii().to_owned(),
                is_utf8,
                has_invisible_name: key.contains(INVISIBLE) || header.contains(INVISIBLE),
                fault: fault(key, key, "").or_else(|| fault(&header, &format!("[{header}]"), "the section ")),
            });
        }
    }
    lines
}

fn meant(text: &str) -> String {
    text.replace(INVISIBLE, "").trim().to_ascii_lowercase()
}

fn fault(name: &str, shown: &str, kind: &str) -> Option<String> {
    let fixed = shown.replace(name, &meant(name));
    if name.contains(INVISIBLE) {
        Some(format!(
            "{kind}'{fixed}' has a byte order mark (BOM) or another invisible character. Retype it, and save the file as \
             UTF-8 without a BOM"
        ))
    } else {
        (fixed != shown).then(|| format!("{kind}'{shown}' must be written '{fixed}', in lower case"))
    }
}
