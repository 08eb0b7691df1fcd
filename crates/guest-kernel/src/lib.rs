#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![allow(unnameable_types, reason = "guest reaches some types only through fields")]

#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#[doc(hidden)]
pub mod wire;

#[cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#[doc(hidden)]
pub mod kernel;
