//! Sets `cfg(sanitized)` in a build with a sanitizer, which stable Rust cannot test for.

#[expect(clippy::disallowed_methods, reason = "cargo passes the configuration in the environment")]
fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(sanitized)");
    if std::env::var_os("CARGO_CFG_SANITIZE").is_some() {
        println!("cargo::rustc-cfg=sanitized");
    }
}
