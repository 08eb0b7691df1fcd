//! Unmodified executables on nodes that crash.

mod counter;
mod cpython;
mod etcd;
mod languages;
mod mongodb;
mod nginx;
mod postgres;
mod redis;
mod roots;
mod scenario;
mod zookeeper;
