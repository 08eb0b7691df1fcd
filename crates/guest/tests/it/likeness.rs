//! The same programs on this machine and on a node, which must see the same.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::fs::{FlockOperation, fcntl_getfl, fcntl_lock, flock};
use rustix::net::{Shutdown as Shut, shutdown};
use rustix::time::Timespec;
use samestep_test_support::{HANG_TIMEOUT, require};

use crate::node::{lines, support};

/// Results as text: a value, or the number of an error.
#[derive(Default)]
struct Report(Vec<String>);

impl Report {
    fn add<T: std::fmt::Debug>(&mut self, what: &str, result: io::Result<T>) {
        let result = result.map_err(|error| error.raw_os_error().ok_or_else(|| error.kind()));
        self.0.push(format!("{what}: {result:?}"));
    }
}

fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, listener.accept().unwrap().0)
}

/// Whether this process is the program on the node.
static IS_SIMULATED: AtomicBool = AtomicBool::new(false);

/// On the node, lets simulated time pass until all other threads wait and all events have arrived.
fn settle() {
    if IS_SIMULATED.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(50));
    }
}

fn use_sockets(report: &mut Report) {
    let mut buffer = [0; 4];
    let (mut client, mut server) = connection();
    client.write_all(b"pears").unwrap();
    report.add("a part", server.read(&mut buffer));
    report.add("a look", server.peek(&mut buffer));
    report.add("the rest", server.read(&mut buffer));
    server.set_nonblocking(true).unwrap();
    report.add("nothing there", server.read(&mut buffer));
    client.shutdown(Shutdown::Write).unwrap();
    server.set_nonblocking(false).unwrap();
    report.add("the end", server.read(&mut buffer));
    server.set_nonblocking(true).unwrap();
    report.add("after the end", server.read(&mut buffer));
    report.add("the other way", server.write(b"figs"));
    report.add("half closed", client.read(&mut buffer));
    report.add("write after shutdown", client.write(b"x"));
    drop(server);
    report.add("closed", client.read(&mut buffer));

    let (mut client, server) = connection();
    client.write_all(b"pears").unwrap();
    server.peek(&mut buffer).unwrap();
    drop(server);
    report.add("closed with unread bytes", client.read(&mut buffer));
    report.add("after the reset", client.read(&mut buffer));
    report.add("write after the reset", client.write(b"x"));

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let accepting = listener.try_clone().unwrap();
    let waiter = thread::spawn(move || accepting.accept().map(drop));
    settle();
    report.add("shutdown of a listener", shutdown(&listener, Shut::Read).map_err(Into::into));
    report.add("an accept meanwhile", waiter.join().unwrap());

    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    report.add("refused", TcpStream::connect(free));
    let [one, two] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    report.add("datagram", one.send_to(b"pears", two.local_addr().unwrap()));
    report.add("cut datagram", two.recv(&mut buffer));
    report.add("no target", one.send(b"pears"));

    let (mut one, two) = UnixStream::pair().unwrap();
    drop(two);
    report.add("closed pair", one.read(&mut buffer));
    report.add("write to a closed pair", one.write(b"x"));
    let (reader, mut writer) = io::pipe().unwrap();
    drop(reader);
    report.add("closed pipe", writer.write(b"x"));
}

fn use_epoll(report: &mut Report) {
    let (mut client, mut server) = connection();
    let epoll = epoll::create(CreateFlags::CLOEXEC).unwrap();
    let conditions = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
    epoll::add(&epoll, &server, EventData::new_u64(7), conditions).unwrap();
    let wait = |report: &mut Report, what: &str, timeout: Duration| {
        settle();
        let (mut events, timeout) = (Vec::with_capacity(4), Timespec::try_from(timeout).unwrap());
        let count = epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), Some(&timeout));
        let seen = |event: epoll::Event| {
            let (data, flags) = (event.data, event.flags);
            (data.u64(), flags.bits())
        };
        let seen: Vec<_> = events.into_iter().map(seen).collect();
        report.add(what, count.map(|count| (count, seen)).map_err(Into::into));
    };
    wait(report, "at first", HANG_TIMEOUT);
    wait(report, "no news", Duration::ZERO);
    client.write_all(b"pears").unwrap();
    wait(report, "bytes", HANG_TIMEOUT);
    wait(report, "the same bytes", Duration::ZERO);
    client.write_all(b"plums").unwrap();
    wait(report, "more bytes", HANG_TIMEOUT);
    server.read_exact(&mut [0; 10]).unwrap();
    wait(report, "all read", Duration::ZERO);
    client.shutdown(Shutdown::Write).unwrap();
    wait(report, "half closed", HANG_TIMEOUT);
    drop(client);
    wait(report, "closed", Duration::ZERO);
    drop(server);
    wait(report, "forgotten", Duration::ZERO);
}

fn use_files(report: &mut Report, folder: &Path) {
    let [one, two, shelf] = ["one", "two", "shelf"].map(|name| folder.join(name));
    fs::write(&one, "pears").unwrap();
    fs::write(&two, "figs").unwrap();
    let mut open = File::options().read(true).write(true).open(&two).unwrap();
    report.add("rename over an open file", fs::rename(&one, &two));
    report.add("the open file", io::read_to_string(&open));
    report.add("the name", fs::read_to_string(&two));
    report.add("write after the end", open.write_at(b"x", 6));
    report.add("position", open.stream_position());
    report.add("before the start", open.seek(SeekFrom::Current(-9)));
    open.rewind().unwrap();
    report.add("a gap", io::read_to_string(&open));
    report.add("removal", fs::remove_file(&two));
    report.add("second removal", fs::remove_file(&two));

    let mut log = File::options().append(true).create(true).open(&one).unwrap();
    log.write_all(b"pears").unwrap();
    log.rewind().unwrap();
    log.write_all(b" and figs").unwrap();
    report.add("appended", fs::read_to_string(&one));
    report.add("read a write-only file", log.read(&mut [0]));
    report.add("length", log.metadata().map(|found| (found.len(), found.is_file(), found.nlink())));
    let other = File::open(&one).unwrap();
    report.add("lock", flock(&log, FlockOperation::NonBlockingLockExclusive).map_err(Into::into));
    report.add("locked", flock(&other, FlockOperation::NonBlockingLockShared).map_err(Into::into));
    drop(log);
    report.add("unlocked", flock(&other, FlockOperation::NonBlockingLockShared).map_err(Into::into));

    fs::create_dir(&shelf).unwrap();
    report.add("file as a folder", File::open(one.join("x")).map(drop));
    report.add("folder as a file", File::create(&shelf).map(drop));
    report.add("read a folder", File::open(&shelf).unwrap().read(&mut [0]));
    report.add("remove a folder as a file", fs::remove_file(&shelf));
    report.add("file over folder", fs::rename(&one, &shelf));
    report.add("long name", File::create(folder.join("x".repeat(256))).map(drop));
    report.add("long enough", File::create(folder.join("x".repeat(255))).map(drop));
}

fn use_folders(report: &mut Report, folder: &Path) {
    let [full, empty, file] = ["full", "empty", "file"].map(|name| folder.join(name));
    fs::create_dir_all(full.join("deep/deeper")).unwrap();
    fs::create_dir(&empty).unwrap();
    fs::write(&file, "pears").unwrap();
    report.add("remove a full folder", fs::remove_dir(&full));
    report.add("remove a file as a folder", fs::remove_dir(&file));
    report.add("remove a missing folder", fs::remove_dir(folder.join("missing")));
    report.add("folder over full folder", fs::rename(&empty, &full));
    report.add("folder over file", fs::rename(&empty, &file));
    report.add("folder over empty folder", fs::rename(&full, &empty));
    report.add("folder into itself", fs::rename(&empty, empty.join("deep/in")));
    let open = File::open(empty.join("deep")).unwrap();
    fs::rename(&empty, &full).unwrap();
    report.add("sync of a folder that was moved", open.sync_all());
    fs::write(full.join("deep/deeper/file"), "figs").unwrap();
    report.add("remove all", fs::remove_dir_all(&full));
    report.add("all is gone", fs::metadata(&full).map(drop));
    report.add("remove the empty name", fs::remove_dir(&empty));
}

fn use_lengths_and_numbers(report: &mut Report, folder: &Path) {
    let [log, older] = ["log", "older"].map(|name| folder.join(name));
    let mut file = File::options().read(true).append(true).create(true).open(&log).unwrap();
    file.write_all(b"pears").unwrap();
    report.add("write to a place, opened to append", file.write_at(b"figs", 0));
    report.add("all of it", fs::read_to_string(&log));
    report.add("shorter", file.set_len(3));
    report.add("longer", file.set_len(6));
    report.add("zeros", fs::read(&log));
    report.add("too long", file.set_len(u64::MAX));
    report.add("length of a file to read", File::open(&log).unwrap().set_len(1));
    report.add("flags", fcntl_getfl(&file).map(|flags| flags.bits()).map_err(Into::into));
    report.add(
        "flags to read",
        fcntl_getfl(File::open(&log).unwrap()).map(|flags| flags.bits()).map_err(Into::into),
    );
    let number = |path: &Path| fs::metadata(path).unwrap().ino();
    let before = number(&log);
    fs::rename(&log, &older).unwrap();
    fs::write(&log, "new").unwrap();
    let is_same =
        [number(&older) == before, number(&log) == before, file.metadata().unwrap().ino() == before];
    report.add("numbers after a rename", Ok(is_same));
}

fn use_locks(report: &mut Report, folder: &Path) {
    let path = folder.join("locked");
    let open = || File::options().read(true).write(true).create(true).truncate(false).open(&path).unwrap();
    let [one, two] = [open(), open()];
    let lock = |file: &File, operation| flock(file, operation).map_err(io::Error::from);
    report.add("shared", lock(&one, FlockOperation::NonBlockingLockShared));
    report.add("shared twice", lock(&two, FlockOperation::NonBlockingLockShared));
    report.add("exclusive beside shared", lock(&one, FlockOperation::NonBlockingLockExclusive));
    report.add("which gave the old one up", lock(&two, FlockOperation::NonBlockingLockExclusive));
    fs::rename(&path, folder.join("moved")).unwrap();
    report.add("another file of the name", lock(&open(), FlockOperation::NonBlockingLockExclusive));
    let waiter = thread::spawn(move || lock(&one, FlockOperation::LockExclusive));
    settle();
    drop(two);
    report.add("after the other was closed", waiter.join().unwrap());
    let [one, two] = [open(), open()];
    let lock = |file: &File, operation| fcntl_lock(file, operation).map_err(io::Error::from);
    report.add("the program's", lock(&one, FlockOperation::NonBlockingLockExclusive));
    report.add("the program's again", lock(&two, FlockOperation::NonBlockingLockExclusive));
    let reader = File::open(&path).unwrap();
    report.add("exclusive on a file to read", lock(&reader, FlockOperation::NonBlockingLockExclusive));
}

fn use_unix_sockets(report: &mut Report, folder: &Path) {
    let path = folder.join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    let clients: io::Result<Vec<_>> = (0..3).map(|_| UnixStream::connect(&path)).collect();
    report.add("connections before an accept", clients.map(|clients| clients.len()));
    report.add("shutdown of a listener", shutdown(&listener, Shut::Read).map_err(Into::into));
    report.add("connection after it", UnixStream::connect(&path).map(drop));
    let kind = |found: fs::Metadata| (found.file_type().is_socket(), found.is_file());
    report.add("kind of a socket", fs::metadata(&path).map(kind));
    report.add("mode of a socket", fs::set_permissions(&path, PermissionsExt::from_mode(0o600)));
    drop(listener);
    report.add("the path of a closed socket", UnixListener::bind(&path).map(drop));
    report.add("connection to it", UnixStream::connect(&path).map(drop));
    report.add("removal", fs::remove_file(&path));
    report.add("second removal", fs::remove_file(&path));
    report.add("connection to nothing", UnixStream::connect(&path).map(drop));
    report.add("the free path", UnixListener::bind(&path).map(drop));
}

fn report(folder: &Path) -> Vec<String> {
    let mut report = Report::default();
    use_sockets(&mut report);
    use_epoll(&mut report);
    use_files(&mut report, folder);
    for (name, part) in [
        ("folders", use_folders as fn(&mut Report, &Path)),
        ("lengths", use_lengths_and_numbers),
        ("locks", use_locks),
        ("sockets", use_unix_sockets),
    ] {
        let folder = folder.join(name);
        fs::create_dir(&folder).unwrap();
        part(&mut report, &folder);
    }
    report.0
}

fn print_report() {
    IS_SIMULATED.store(true, Ordering::Relaxed);
    for line in report(Path::new(".")) {
        println!("{line}");
    }
}

#[test]
fn a_node_answers_as_linux_does() {
    require!(support());
    let folder = tempfile::tempdir().unwrap();
    let simulated = lines(1, print_report);
    let real = report(folder.path());
    let differing: Vec<_> =
        real.iter().zip(&simulated).filter(|(real, simulated)| real != simulated).collect();
    assert!(differing.is_empty(), "Linux, and the node: {differing:#?}");
    assert_eq!(real.len(), simulated.len());
}
