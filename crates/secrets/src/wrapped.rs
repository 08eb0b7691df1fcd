//! Masks a value in base64 that is split into lines. Each line is judged alone, because a log or a report separates them.

/// Replaces the pieces of the `encoded` values with their names. `ended` has those whose end is in `text`.
pub(crate) fn replace(text: &str, encoded: &[(String, String)], ended: &[(String, String)]) -> String {
    let is_digit = |letter: char| letter.is_ascii_alphanumeric() || "+/-_".contains(letter);
    let mut result = String::with_capacity(text.len());
    for piece in text.split_inclusive(|letter| !is_digit(letter)) {
        let (mut line, rest) = piece.split_at(piece.trim_end_matches(|letter| !is_digit(letter)).len());
        // A hash has 64 digits too.
        let is_full = WIDTHS.contains(&line.len()) && !line.bytes().all(|it| it.is_ascii_hexdigit());
        let mut last_name = "";
        for (form, name) in if is_full { encoded } else { ended } {
            let inner = |min: usize, line: &str| (min..form.len().min(line.len() + 1)).rev();
            let end = inner(END_DIGITS_MIN, line).find(|len| form.ends_with(&line[..*len]));
            let middle = (is_full && line.len() >= WIDTHS[0] && form.contains(line)).then_some(line.len());
            if let Some(len) = middle.or(end) {
                result += name;
                line = &line[len..];
            }
            if let Some(len) =
                inner(START_DIGITS_MIN, line).find(|len| is_full && line.ends_with(&form[..*len]))
            {
                (line, last_name) = (&line[..line.len() - len], name);
            }
        }
        result.extend([line, last_name, rest]);
    }
    result
}

/// The lengths of a full line in PEM and in MIME.
const WIDTHS: [usize; 2] = [64, 76];
/// Any word could be the last line, so fewer digits at its beginning would match by chance.
pub(crate) const END_DIGITS_MIN: usize = 5;
const START_DIGITS_MIN: usize = 3;
