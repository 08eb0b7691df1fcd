//! The order of epoll's events, and the changes that raise an edge, in generated sequences of calls.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

use libc::{EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD, EPOLLET, EPOLLIN, EPOLLONESHOT, EPOLLOUT};

use super::{Report, conformance};
use crate::raw::{call, fd, owned};

conformance!(order_of_levels, edges);

fn order_of_levels(report: &mut Report, _: &Path) {
    (0..SEQUENCES).for_each(|seed| report.fact("sequence", (seed, sequence(seed, &[0, 0, EPOLLONESHOT]))));
}

fn edges(report: &mut Report, _: &Path) {
    (0..SEQUENCES).for_each(|seed| report.fact("sequence", (seed, sequence(seed, &[EPOLLET, EPOLLET, 0]))));
}

/// Makes random calls with interests of these modes. Returns the calls, and the events of each wait.
fn sequence(mut seed: u64, modes: &[i32; 3]) -> String {
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(1);
        usize::try_from(seed >> 33).unwrap() % bound
    };
    let (epoll, files) = (owned::<File>(call!(SYS_epoll_create1)), files());
    let mut steps = Vec::new();
    for step in 0..STEPS {
        let index = if step < files.len() { step } else { below(files.len()) };
        let mut file = &files[index];
        match if step < files.len() { 0 } else { below(10) } {
            0 => {
                let conditions = [EPOLLIN, EPOLLIN, EPOLLOUT, EPOLLIN | EPOLLOUT][below(4)] | modes[below(3)];
                let event = [conditions, index.try_into().unwrap(), 0];
                let control = |operation: i32| call!(SYS_epoll_ctl, fd(&epoll), operation, fd(file), &event);
                let change = [EPOLL_CTL_MOD, EPOLL_CTL_MOD, EPOLL_CTL_DEL][below(3)];
                let operation = [EPOLL_CTL_ADD, change].into_iter().find(|it| control(*it).is_ok());
                steps.push(format!("control({index}, {}, {conditions:#x})", operation.unwrap()));
            }
            // Releases of Linux differ in whether a write to a pipe with unread bytes raises an edge.
            1..=3 if index == PIPE_WRITER && unread(&files[PIPE_WRITER - 1]) > 0 => {}
            1..=3 => steps.extend(file.write(&1_u64.to_ne_bytes()).map(|_| format!("write({index})"))),
            4..=6 => {
                let count = file.read(&mut vec![0; [4, 8, 512][below(3)]]);
                steps.extend(count.map(|count| format!("read({index}, {count})")));
            }
            _ => {
                let (capacity, mut events) = ([1, 2, 8][below(3)], [[0_u32; 3]; 8]);
                let count = call!(SYS_epoll_wait, fd(&epoll), &mut events, capacity, 0).unwrap();
                let events = events.iter().take(count.try_into().unwrap());
                steps.push(format!(
                    "wait({capacity}) = {:?}",
                    events.map(|it| (it[1], it[0])).collect::<Vec<_>>()
                ));
            }
        }
    }
    steps.join(" ")
}

/// The ends of a pipe and of two pairs of sockets, and two eventfds.
fn files() -> Vec<File> {
    let (reader, writer) = io::pipe().unwrap();
    let mut files: Vec<OwnedFd> = vec![reader.into(), writer.into()];
    for _ in 0..2 {
        files.extend(<[_; 2]>::from(UnixStream::pair().unwrap()).map(OwnedFd::from));
        files.push(owned(call!(SYS_eventfd2)));
    }
    for file in &files {
        call!(SYS_fcntl, fd(file), libc::F_SETFL, libc::O_NONBLOCK).unwrap();
    }
    files.into_iter().map(File::from).collect()
}

fn unread(pipe: &File) -> i32 {
    let mut count = 0;
    call!(SYS_ioctl, fd(pipe), libc::FIONREAD, &mut count).unwrap();
    count
}

const SEQUENCES: u64 = 100;
const STEPS: usize = 60;
const PIPE_WRITER: usize = 1;
