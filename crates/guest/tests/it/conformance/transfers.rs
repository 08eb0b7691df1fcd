//! Calls that move bytes between descriptors, and holes.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use libc::{FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE, SPLICE_F_NONBLOCK};

use super::sockets::connection;
use super::{Report, conformance};
use crate::raw::{call, fd, file_with};

conformance!(splices, blocked_splice, duplicated_pipes, copies, holes);

fn text(path: &str) -> io::Result<String> {
    fs::read_to_string(path)
}

fn splices(report: &mut Report, _: &Path) {
    let ((mut sender, from), (to, mut receiver)) = (connection(), connection());
    let (reader, mut writer) = io::pipe().unwrap();
    let (pipe_out, pipe_in) = (fd(&reader), fd(&writer));
    report.add("an empty pipe", call!(SYS_splice, pipe_out, 0, fd(&to), 0, 9, SPLICE_F_NONBLOCK));
    sender.write_all(b"hello").unwrap();
    report.add("from a socket", call!(SYS_splice, fd(&from), 0, pipe_in, 0, 1 << 20, SPLICE_F_NONBLOCK));
    report.add("a part to a socket", call!(SYS_splice, pipe_out, 0, fd(&to), 0, 2));
    let mut bytes = [0; 2];
    report.add("it arrives", receiver.read_exact(&mut bytes).map(|()| bytes));

    let (mut file, mut offset) = (file_with("log", b"0123456789"), 4_i64);
    report.add("the rest to a file", call!(SYS_splice, pipe_out, 0, fd(&file), &mut offset, 99));
    report.fact("at the offset", (offset, file.stream_position().unwrap(), text("log").unwrap()));
    report.add("from a file", call!(SYS_splice, fd(&file), 0, pipe_in, 0, 6));
    report.add("at its position", file.stream_position());

    let appending = File::options().append(true).open("log").unwrap();
    report.add("to a file that appends", call!(SYS_splice, pipe_out, 0, fd(&appending), 0, 1));
    report.add("without a pipe", call!(SYS_splice, fd(&file), 0, fd(&to), 0, 1));
    report.add("to the same pipe", call!(SYS_splice, pipe_out, 0, pipe_in, 0, 1));
    report.add("an offset in a pipe", call!(SYS_splice, pipe_out, &mut offset, fd(&to), 0, 1));
    report.add("from the wrong end", call!(SYS_splice, pipe_in, 0, fd(&to), 0, 1));
    drop(sender);
    report.add("the end of a stream", call!(SYS_splice, fd(&from), 0, pipe_in, 0, 9));

    let capacity = call!(SYS_fcntl, pipe_in, libc::F_GETPIPE_SZ).unwrap();
    report.add("the pipe has the bytes", (&reader).read(&mut [0; 99]));
    writer.write_all(&vec![0; capacity.try_into().unwrap()]).unwrap();
    report.add("a full pipe", call!(SYS_splice, fd(&file), 0, pipe_in, 0, 1, SPLICE_F_NONBLOCK));
}

fn copies(report: &mut Report, _: &Path) {
    let bytes: Vec<u8> = (0..700_000_u32).map(|number| number.to_le_bytes()[1]).collect();
    let (mut large, copy) = (file_with("large", &bytes), File::create("copy").unwrap());
    report.add("sendfile into a file", call!(SYS_sendfile, fd(&copy), fd(&large), 0, 1 << 30));
    report.fact("its copy", (fs::read("copy").unwrap() == bytes, large.stream_position().unwrap()));

    let (source, mut target) = (file_with("source", b"0123456789"), file_with("target", b"abcdef"));
    let [mut from, mut to] = [7_i64, 1];
    report.add("a range", call!(SYS_copy_file_range, fd(&source), &mut from, fd(&target), &mut to, 99));
    report.fact("its offsets", (from, to, text("target").unwrap()));
    report.add("at the end", call!(SYS_copy_file_range, fd(&source), &mut from, fd(&target), 0, 99));
    report.add("at the positions", call!(SYS_copy_file_range, fd(&source), 0, fd(&target), 0, 2));
    report.fact("its position", (target.stream_position().unwrap(), text("target").unwrap()));
    report
        .add("overlapping", call!(SYS_copy_file_range, fd(&source), &mut 0_i64, fd(&source), &mut 1_i64, 4));
    let appending = File::options().append(true).open("target").unwrap();
    report.add("a range to append", call!(SYS_copy_file_range, fd(&source), 0, fd(&appending), 0, 1));
    report.add("a file to append", call!(SYS_sendfile, fd(&appending), fd(&source), 0, 1));
    report.add("to a socket", call!(SYS_copy_file_range, fd(&source), 0, fd(&connection().0), 0, 1));
    report.add("fs::copy", fs::copy("source", "third").and_then(|_| text("third")));
}

fn blocked_splice(report: &mut Report, _: &Path) {
    let ((mut source, mut input), (mut output, mut target)) = (io::pipe().unwrap(), io::pipe().unwrap());
    let capacity = call!(SYS_fcntl, fd(&target), libc::F_GETPIPE_SZ).unwrap();
    let mut filler = vec![0; capacity.try_into().unwrap()];
    target.write_all(&filler).unwrap();
    input.write_all(b"abcdef").unwrap();
    let copy = source.try_clone().unwrap();
    let splice = std::thread::spawn(move || call!(SYS_splice, fd(&copy), 0, fd(&target), 0, 6, 0));
    super::settle();
    let mut first = [0; 4];
    report.add("read", source.read_exact(&mut first).map(|()| first));
    output.read_exact(&mut filler).unwrap();
    report.add("spliced", splice.join().unwrap());
    report.add("its bytes", io::read_to_string(output));
}

fn duplicated_pipes(report: &mut Report, _: &Path) {
    let ((source, input), (mut output, mut target)) = (io::pipe().unwrap(), io::pipe().unwrap());
    let capacity = call!(SYS_fcntl, fd(&target), libc::F_GETPIPE_SZ).unwrap();
    let mut filler = vec![0; capacity.try_into().unwrap()];
    target.write_all(&filler).unwrap();
    let (copy, full) = (source.try_clone().unwrap(), target.try_clone().unwrap());
    // The call waits for bytes, and then for space.
    let tee = std::thread::spawn(move || call!(SYS_tee, fd(&copy), fd(&target), 99, 0));
    super::settle();
    report.add("from memory", call!(SYS_vmsplice, fd(&input), &crate::raw::input(b"abcdef"), 1));
    super::settle();
    report.add("a full pipe", call!(SYS_tee, fd(&source), fd(&full), 1, SPLICE_F_NONBLOCK));
    output.read_exact(&mut filler).unwrap();
    report.add("duplicated", tee.join().unwrap());
    drop(input);
    let mut kept = [0; 8];
    report.add("to memory", call!(SYS_vmsplice, fd(&source), &crate::raw::output(&mut kept), 1));
    report.add("at the end", call!(SYS_tee, fd(&source), fd(&full), 1));
    drop(full);
    report.fact("its bytes", (kept, io::read_to_string(output).unwrap()));
}

fn holes(report: &mut Report, _: &Path) {
    const PUNCH: i32 = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
    let file = file_with("table", b"0123456789");
    report.add("a hole", call!(SYS_fallocate, fd(&file), PUNCH, 2, 3).and_then(|_| text("table")));
    report.add("beyond the end", call!(SYS_fallocate, fd(&file), PUNCH, 8, 99).and_then(|_| text("table")));
    report.add(
        "space",
        call!(SYS_fallocate, fd(&file), FALLOC_FL_KEEP_SIZE, 0, 99).and_then(|_| text("table")),
    );
    report.add("with a new size", call!(SYS_fallocate, fd(&file), FALLOC_FL_PUNCH_HOLE, 0, 1));
    report.add("read-only", call!(SYS_fallocate, fd(&File::open("table").unwrap()), PUNCH, 0, 1));
    // tmpfs lacks this mode.
    let zeroed = call!(SYS_fallocate, fd(&file), FALLOC_FL_ZERO_RANGE, 6, 6).and_then(|_| text("table"));
    assert!(zeroed.is_ok() || !super::is_simulated(), "{zeroed:?}");
    report.fact("zeros", zeroed.ok().is_none_or(|text| text == "01\0\0\x005\0\0\0\0\0\0"));

    let large = file_with("large", &vec![1; 3 << 20]);
    call!(SYS_fallocate, fd(&large), PUNCH, 5, (2 << 20) + 5).unwrap();
    let bytes = fs::read("large").unwrap();
    report.fact("across windows", bytes.chunk_by(u8::eq).map(<[u8]>::len).collect::<Vec<_>>());
}
