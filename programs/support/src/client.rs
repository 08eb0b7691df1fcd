//! The pace of all clients, and a blocking client.

use std::io::{self, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

/// The number of rounds of a client. With [`PAUSE`], the client runs until after the last injected crash.
pub const ROUNDS: u32 = 16;

/// The time between two rounds of a client.
pub const PAUSE: Duration = Duration::from_millis(700);

/// The time after which a client abandons an attempt.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// The time between two attempts.
pub const RETRY_DELAY: Duration = Duration::from_millis(300);

/// Sends one line to port 80 of the server, and returns the response line. Retries until a whole line arrives.
pub fn ask(request: &str) -> String {
    let attempt = || -> io::Result<String> {
        let mut stream = TcpStream::connect("server:80")?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("{request}\n").as_bytes())?;
        io::read_to_string(stream)
    };
    loop {
        if let Some(response) = attempt().unwrap_or_default().strip_suffix('\n') {
            return response.to_owned();
        }
        thread::sleep(RETRY_DELAY);
    }
}
