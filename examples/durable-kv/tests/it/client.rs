//! A server's process, and a client of it. The example replicated-kv includes this file too.
#![cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "the executable needs Linux"))]

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use samestep_test_support::HANG_TIMEOUT;

/// Encodes a request.
pub(crate) fn request(words: &[&str]) -> Vec<u8> {
    let words_encoded = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    std::iter::once(format!("*{}\r\n", words.len())).chain(words_encoded).collect::<String>().into()
}

/// Dropping it sends SIGKILL.
pub(crate) struct Server {
    pub(crate) child: Child,
    address: String,
}

impl Server {
    /// Returns when the server has printed its address.
    pub(crate) fn start(mut command: Command) -> Self {
        let (mut child, mut line) = (command.stdout(Stdio::piped()).spawn().unwrap(), String::new());
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address =
            line.split([' ', ',', '\n']).find(|word| word.contains(':')).expect("the server must start");
        Self { child, address: address.to_owned() }
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(&self.address).unwrap()
    }

    pub(crate) fn resident_mib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let kib = status.split_whitespace().skip_while(|word| *word != "VmRSS:").nth(1).unwrap();
        kib.parse::<u64>().unwrap() >> 10
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

pub(crate) struct Client(pub(crate) BufReader<TcpStream>);

impl Client {
    pub(crate) fn connect(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(HANG_TIMEOUT))?;
        stream.set_write_timeout(Some(HANG_TIMEOUT))?;
        Ok(Self(BufReader::new(stream)))
    }

    pub(crate) fn call(&mut self, words: &[&str]) -> io::Result<String> {
        self.0.get_mut().write_all(&request(words))?;
        self.reply()
    }

    /// Returns the content of a bulk string, the elements of an array between spaces, or the line of any other reply.
    pub(crate) fn reply(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let line = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        match (&line[..1], line[1..].parse::<usize>()) {
            ("$", Ok(len)) => {
                let mut value = vec![0; len + 2];
                self.0.read_exact(&mut value)?;
                Ok(String::from_utf8_lossy(&value[..len]).into_owned())
            }
            ("*" | ">", Ok(count)) => {
                Ok((0..count).map(|_| self.reply()).collect::<io::Result<Vec<_>>>()?.join(" "))
            }
            _ => Ok(line.to_owned()),
        }
    }
}
