//! Counts the documents that follow the first of a YAML text.
//!
//! Lines suffice: no scalar can contain a line that starts with the word `---` or `...`. So documents that are invalid count
//! too, and cost no parsing.
//!
//! # Invariants
//! - Markers, directives, comments and blank lines are no document.
//! - Content after the first document counts without a marker too, since it is lost all the same.

/// The number of documents from an offset on, at which the first has ended.
pub(super) fn count_from(text: &str, offset: usize) -> usize {
    let mut count = 0;
    // The latest line of content in the current document.
    let mut latest: Option<&str> = None;
    for line in text[offset..].split(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']) {
        // Files that were concatenated keep their byte order marks.
        let line = line.trim_start_matches('\u{feff}');
        let line = match line.strip_prefix("---").or_else(|| line.strip_prefix("...")) {
            Some(rest) if rest.is_empty() || rest.starts_with([' ', '\t']) => {
                latest = None;
                rest
            }
            _ => line,
        };
        let content = line.trim_start_matches([' ', '\t']);
        if content.is_empty() || content.starts_with('#') || line.starts_with('%') {
            continue;
        }
        // JSON objects follow each other without markers.
        if latest.is_none_or(|latest| latest.trim_end().ends_with('}') && line.starts_with('{')) {
            count += 1;
        }
        latest = Some(line);
    }
    count
}
