//! Requests and answers of one line each, over the standard library's sockets.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

/// Answers requests on port 80 in sequence.
pub(crate) fn serve(mut answer: impl FnMut(&[&str]) -> io::Result<String>) -> io::Result<()> {
    let listener = TcpListener::bind("0.0.0.0:80")?;
    loop {
        let (stream, _) = listener.accept()?;
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        let mut request = String::new();
        if BufReader::new(&stream).read_line(&mut request).is_ok() && request.ends_with('\n') {
            let words: Vec<&str> = request.split_whitespace().collect();
            let answer = answer(&words)?;
            // A client whose connection broke asks again.
            let _sent = writeln!(&stream, "{answer}");
        }
    }
}

/// Sends a request once.
pub(crate) fn ask(server: &str, request: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    writeln!(stream, "{request}")?;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer)?;
    if answer.ends_with('\n') {
        Ok(answer.trim_end().to_owned())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Repeats the request until there is an answer.
pub(crate) fn ask_until_answered(server: &str, request: &str) -> String {
    loop {
        match ask(server, request) {
            Ok(answer) => return answer,
            Err(_) => thread::sleep(Duration::from_millis(200)),
        }
    }
}
