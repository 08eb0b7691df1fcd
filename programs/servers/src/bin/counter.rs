//! An HTTP server with a thread per connection. Each request appends a byte to a file, and gets the file's length.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

fn main() -> io::Result<()> {
    let file = File::options().append(true).create(true).open("count")?;
    File::open(".")?.sync_all()?;
    let file = &Mutex::new(file);
    let listener = TcpListener::bind("0.0.0.0:80")?;
    thread::scope(|scope| {
        for stream in listener.incoming().flatten() {
            scope.spawn(move || respond(&stream, file));
        }
    });
    Ok(())
}

fn respond(mut stream: &TcpStream, file: &Mutex<File>) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    for line in BufReader::new(stream).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let count = increment(&file.lock().unwrap())?.to_string();
    stream.write_all(format!("HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n{count}", count.len()).as_bytes())
}

fn increment(mut file: &File) -> io::Result<u64> {
    file.write_all(b"+")?;
    file.sync_data()?;
    Ok(file.metadata()?.len())
}
