//! The server on sim, and its executable on Linux.

mod executable;
mod simulated;

/// Encodes a request.
fn request(words: &[&str]) -> Vec<u8> {
    let words_encoded = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    std::iter::once(format!("*{}\r\n", words.len())).chain(words_encoded).collect::<String>().into()
}
