//! An HTTP server with a thread per connection. Each request increments a durable counter, and gets its value.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

fn main() -> io::Result<()> {
    let file = File::options().read(true).write(true).create(true).truncate(false).open("count")?;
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

fn increment(file: &File) -> io::Result<u64> {
    let mut bytes = [0; 8];
    if file.metadata()?.len() > 0 {
        file.read_exact_at(&mut bytes, 0)?;
    }
    let count = u64::from_le_bytes(bytes) + 1;
    file.write_all_at(&count.to_le_bytes(), 0)?;
    file.sync_data()?;
    Ok(count)
}
