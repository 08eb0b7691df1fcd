//! Unmodified executables on nodes that crash.

mod counter;
mod etcd;
mod languages;
mod nginx;
mod postgres;
mod redis;
mod scenario;
