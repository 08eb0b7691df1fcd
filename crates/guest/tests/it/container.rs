//! The set-up of a node, and the files and options that a comparison with this machine cannot judge.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};
use std::{env, thread};

use rustix::net::{self, AddressFamily, SocketType, sockopt};
use samestep_guest::{Program, RunError};
use samestep_memory_providers::MemoryWorld;
use samestep_test_support::require;

use crate::node::{failure, lines, run, run_in, support};
use crate::raw::{CONSTRUCTED_IN, call, fd, file_with, poke};

fn use_copies() -> io::Result<()> {
    let mode = |path: &str| fs::metadata(path).map(|found| found.mode() & 0o777);
    println!("{} {:o} {:o}", env::current_dir()?.display(), mode("conf/sql/1")?, mode("/etc/shop/key")?);
    println!("{} {}", fs::read_to_string("conf/sql/1")?, fs::exists("conf/shop")?);
    let mut changed = File::create("conf/sql/1")?;
    changed.write_all(b"changed")?;
    changed.sync_all()?;
    fs::remove_file("conf/shop")
        .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    File::open("conf")?.sync_all()
}

#[test]
fn copies_are_durable_at_once_and_a_restart_keeps_the_programs_changes() {
    require!(support());
    let project = tempfile::tempdir().unwrap();
    let [conf, key] = ["conf", "key"].map(|name| project.path().join(name));
    fs::create_dir_all(conf.join("sql")).unwrap();
    for (path, mode) in [(conf.join("sql/1"), 0o664), (conf.join("shop"), 0o644), (key.clone(), 0o400)] {
        fs::write(&path, "copied")
            .and_then(|()| fs::set_permissions(&path, PermissionsExt::from_mode(mode)))
            .unwrap();
    }
    let program =
        || Program::new(use_copies).current_dir("/srv/shop").copy(&conf, "conf").copy(&key, "/etc/shop/key");
    let world = MemoryWorld::new(1);
    assert_eq!(run_in(&world, program()).1, ["/srv/shop 644 600", "copied true"]);
    assert_eq!(run_in(&world.power_cut(), program()).1, ["/srv/shop 644 600", "changed false"]);
}

#[test]
fn a_missing_source_is_named() {
    require!(support());
    let (result, _) = run(1, Program::new(use_copies).copy("no/such/file", "conf"));
    assert!(
        matches!(&result, Err(RunError::Setup { path, .. }) if path.ends_with("no/such/file")),
        "{result:?}"
    );
}

fn print_name_and_date() -> io::Result<()> {
    thread::sleep(Duration::from_secs(5));
    fs::write("new", "")?;
    let seconds = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    print!(
        "{name} {} {} {}",
        seconds(SystemTime::now()),
        seconds(fs::metadata("new")?.modified()?),
        fs::read_to_string("/etc/hostname")?
    );
    Ok(())
}

#[test]
fn the_host_name_and_the_date_can_be_set() {
    require!(support());
    let date = SystemTime::UNIX_EPOCH + Duration::from_secs(2_000_000_000);
    let (_, lines) = run(1, Program::new(print_name_and_date).host_name("till-2").start_date(date));
    assert_eq!(lines, ["till-2 2000000005 2000000005 till-2"]);
    let (result, _) = run(1, Program::new(print_name_and_date).host_name("x".repeat(65)));
    assert!(matches!(result, Err(RunError::Process(error)) if error.kind() == ErrorKind::InvalidInput));
}

#[test]
fn the_root_has_only_the_programs_own_entries() {
    require!(support());
    let lines = lines(1, || {
        assert!(fs::read("/etc/localtime").unwrap().starts_with(b"TZif2") && !fs::exists("etc").unwrap());
        fs::create_dir("sys").and_then(|()| fs::write("sys/state", "own")).unwrap();
        assert_eq!(fs::read_to_string("/sys/devices/system/cpu/online").unwrap(), "0-1\n");
        assert_eq!(fs::write("/proc/state", "").unwrap_err().kind(), ErrorKind::NotFound);
        let names = fs::read_dir(".").unwrap().map(|entry| entry.unwrap().file_name());
        writeln!(File::create("/dev/stdout").unwrap(), "{:?}", names.collect::<Vec<_>>()).unwrap();
    });
    assert_eq!(lines, [r#"["sys"]"#]);
}

/// Root may do all this, and the tests may run as root.
#[test]
fn the_owners_permissions_are_enforced() {
    require!(support());
    lines(1, || {
        fs::create_dir("shelf").and_then(|()| fs::write("key", "secret")).unwrap();
        for (path, mode) in [("key", 0o400), ("shelf", 0o500)] {
            fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
        }
        let refused = [
            fs::write("key", ""),
            fs::write("shelf/new", ""),
            std::os::unix::fs::chown("key", Some(0), None),
        ];
        assert_eq!(refused.map(|result| result.unwrap_err().kind()), [ErrorKind::PermissionDenied; 3]);
        assert_eq!(fs::read("key").unwrap(), b"secret");
    });
}

#[test]
fn an_unlinked_file_is_not_reopened_with_more_access() {
    require!(support());
    let error = failure(|| {
        let file = fs::write("log", "").and_then(|()| File::open("log"))?;
        fs::remove_file("log").and_then(|()| fs::write(format!("/proc/self/fd/{}", fd(&file)), "pears"))
    });
    assert!(error.to_string().contains("the descriptor of an unlinked file"), "{error}");
}

/// Machines may lack IPv6.
#[test]
fn a_socket_on_both_families_takes_ipv4() {
    require!(support());
    let lines = lines(1, || {
        let listener = TcpListener::bind("[::]:80").unwrap();
        for target in ["127.0.0.1:80", "[::1]:80"] {
            TcpStream::connect(target).unwrap().write_all(b"+").unwrap();
            let (mut stream, peer) = listener.accept().unwrap();
            println!(
                "{} {} {:?}",
                peer.ip(),
                stream.local_addr().unwrap(),
                stream.read(&mut [0; 2]).unwrap()
            );
        }
        assert_eq!(TcpListener::bind("0.0.0.0:80").unwrap_err().kind(), ErrorKind::AddrInUse);
        let only = net::socket(AddressFamily::INET6, SocketType::DGRAM, None).unwrap();
        sockopt::set_ipv6_v6only(&only, true).unwrap();
        net::bind(&only, &"[::]:53".parse::<std::net::SocketAddr>().unwrap()).unwrap();
        let (v4, both) = (UdpSocket::bind("0.0.0.0:53").unwrap(), UdpSocket::bind("[::]:54").unwrap());
        v4.send_to(b"+", "127.0.0.1:54").unwrap();
        println!("{}", both.recv_from(&mut [0]).unwrap().1);
    });
    assert_eq!(
        lines,
        ["::ffff:127.0.0.1 [::ffff:127.0.0.1]:80 1", "::1 [::1]:80 1", "[::ffff:127.0.0.1]:53"]
    );
}

fn write_without_a_sync() {
    fs::create_dir("shelf").and_then(|()| fs::write("shelf/pears", "5")).unwrap();
    rustix::fs::sync();
    fs::write("figs", "7").unwrap();
    rustix::fs::syncfs(File::open(".").unwrap()).unwrap();
    fs::write("plums", "9").unwrap();
    rustix::fs::syncfs(File::open("/dev/null").unwrap()).unwrap();
    rustix::fs::syncfs(File::open("/proc").unwrap()).unwrap();
}

#[test]
fn sync_makes_all_files_durable() {
    require!(support());
    let world = MemoryWorld::new(1);
    run_in(&world, Program::new(write_without_a_sync)).0.unwrap();
    let look =
        || println!("{:?}", ["shelf/pears", "figs", "plums"].map(|name| fs::read_to_string(name).ok()));
    assert_eq!(run_in(&world.power_cut(), Program::new(look)).1, [r#"[Some("5"), Some("7"), None]"#]);
}

/// Writes three bytes through a mapping, and syncs the first one.
fn count_in_a_mapping() {
    let file = file_with("counters", &[0; 3]);
    file.sync_all().and_then(|()| File::open(".")?.sync_all()).unwrap();
    let start = call!(SYS_mmap, 0, 3, libc::PROT_WRITE, libc::MAP_SHARED, fd(&file), 0).unwrap();
    poke(start, 1);
    call!(SYS_msync, start, 3, libc::MS_SYNC).unwrap();
    poke(start + 1, 2);
    thread::sleep(Duration::from_secs(1));
    poke(start + 2, 3);
}

#[test]
fn mapped_pages_survive_the_process_and_only_synced_ones_a_power_cut() {
    require!(support());
    let world = MemoryWorld::new(1);
    run_in(&world, Program::new(count_in_a_mapping)).0.unwrap();
    let look = || println!("{:?}", fs::read("counters").unwrap());
    assert_eq!(run_in(&world, Program::new(look)).1, ["[1, 2, 3]"]);
    assert_eq!(run_in(&world.power_cut(), Program::new(look)).1, ["[1, 0, 0]"]);
}

#[test]
fn static_constructors_run_in_the_program() {
    require!(support());
    lines(1, || assert_eq!(CONSTRUCTED_IN.load(Ordering::Relaxed), std::process::id()));
}

#[test]
fn strace_shows_names_arguments_and_errors() {
    require!(support());
    let (_, lines) = run(1, Program::new(|| drop(fs::create_dir("no/\x1bshelf"))).strace());
    let expected = r#"[1000] mkdir("no/\x1bshelf", 0777) = -1 No such file or directory (os error 2)"#;
    assert!(lines.iter().any(|line| line == expected), "{lines:#?}");
}
