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
    if let Err(error) = shards::run(&clap::Parser::parse()) {
        eprintln!("error: {error}");
        std::process::exit(1);
    }
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this example needs Linux")
}
