//! An axum application on one uring-rt shard per core.

#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
mod app;
#[cfg(target_os = "linux")]
mod shards;
#[cfg(target_os = "linux")]
mod tls;

#[cfg(target_os = "linux")]
fn main() {
    use std::io::Write;

    if let Err(error) = shards::run(&clap::Parser::parse()) {
        let _may_be_closed = writeln!(std::io::stderr(), "error: {error}");
        std::process::exit(1);
    }
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this example needs Linux")
}
