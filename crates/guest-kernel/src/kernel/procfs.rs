//! The parts of `/proc` and `/sys` that runtimes and metrics libraries read, in the formats of proc(5).

use std::time::Duration;

use super::ids::INIT;
use super::image::Entry;
use super::rng::Rng;
use super::{Credentials, Files, Kernel, Process, RunningFile, ThreadId};

/// Programs subtract times from the monotonic clock, so it does not begin at zero.
pub(super) const UPTIME_AT_START: Duration = Duration::from_secs(86_400);
/// The memory that every process claims to use. A measurement would differ between runs.
const RESIDENT_KIB: u64 = 16 << 10;
const PROCESS_ENTRIES: &str =
    "auxv cgroup cmdline comm cwd environ exe fd limits mountinfo mounts net root stat statm status task";

impl Kernel {
    pub(super) fn procfs_entry(&mut self, path: &str) -> Option<Entry> {
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        let (uptime, total) =
            (self.clocks().monotonic + self.node.uptime_at_start(), self.node.identity.memory_bytes() >> 10);
        let free = total - RESIDENT_KIB;
        let own = self.process.id.to_string();
        let cpu_count = self.node.identity.cpu_count;
        Some(match parts[..] {
            ["proc"] => {
                let names = [
                    "cpuinfo", "loadavg", "meminfo", "mounts", "net", "self", "stat", "sys", "uptime",
                    "version",
                ];
                Entry::directory(self.processes().map(|it| it.id.to_string()).chain(names.map(String::from)))
            }
            ["proc", "self"] => Entry::Symlink(own.into()),
            ["proc", "mounts"] => Entry::Symlink(b"self/mounts".into()),
            ["proc", "net"] => Entry::Symlink(b"self/net".into()),
            // The init process of the container is outside of the kernel, and shares its streams with the first one.
            ["proc", "1"] if self.outside() == INIT => {
                Entry::Symlink(self.node.identity.first_process.to_string().into())
            }
            ["proc", "cpuinfo"] => Entry::text(per_processor(cpu_count, |index| {
                format!(
                    "processor\t: {index}\nvendor_id\t: Samestep\nmodel name\t: Simulated processor\n\
                     cpu MHz\t\t: 1000.000\nphysical id\t: 0\nsiblings\t: {cpu_count}\ncore id\t\t: {index}\n\
                     cpu cores\t: {cpu_count}\n\n"
                )
            })),
            ["proc", "loadavg"] => Entry::text(format!("0.00 0.00 0.00 1/{} {own}\n", self.threads.count())),
            ["proc", "meminfo"] => Entry::text(format!(
                "MemTotal: {total} kB\nMemFree: {free} kB\nMemAvailable: {free} kB\nBuffers: 0 kB\nCached: 0 kB\n\
                 SwapTotal: 0 kB\nSwapFree: 0 kB\n"
            )),
            ["proc", "stat"] => {
                let (busy, idle) = (ticks(self.node.clock.cpu_time()), ticks(uptime));
                let each = per_processor(cpu_count, |index| format!("cpu{index} 0 0 0 {idle} 0 0 0 0 0 0\n"));
                let booted = self.clocks().wall.saturating_sub(uptime).as_secs();
                let idle = idle * u128::from(cpu_count);
                Entry::text(format!(
                    "cpu  {busy} 0 0 {idle} 0 0 0 0 0 0\n{each}ctxt 0\nbtime {booted}\nprocesses 1\n"
                ))
            }
            ["proc", "uptime"] => Entry::text(format!("{0:.2} {0:.2}\n", uptime.as_secs_f64())),
            ["proc", "version"] => {
                Entry::text(format!("Linux version {} #1\n", self.node.identity.kernel_release))
            }
            ["proc", id, ref rest @ ..] if id.starts_with(|letter: char| letter.is_ascii_digit()) => {
                return self.process_entry(self.processes().find(|it| it.id.to_string() == id)?, rest, None);
            }
            _ => return self.setting(path),
        })
    }

    /// An entry below the directory of a process, or of one of its threads.
    fn process_entry(&self, process: &Process, parts: &[&str], thread: Option<ThreadId>) -> Option<Entry> {
        let Process { id, parent, group, session, .. } = *process;
        let number = thread.map_or(id, ThreadId::number);
        let name = self.command_name(process, thread);
        let (threads, pages) = (self.threads.of_process(id).count(), RESIDENT_KIB / 4);
        let (letter, state) = match process {
            Process { is_zombie: true, .. } => ('Z', "zombie"),
            _ if self.appears_stopped(id) => ('T', "stopped"),
            _ => ('R', "running"),
        };
        let joined = |texts: &[Vec<u8>]| {
            Entry::File(texts.iter().flat_map(|text| [text, &b"\0"[..]].concat()).collect())
        };
        let mounts = |others: &str, cgroup| {
            Entry::text(
                [others, if self.node.identity.memory_limit.is_some() { cgroup } else { "" }].concat(),
            )
        };
        Some(match parts {
            [] => Entry::directory(PROCESS_ENTRIES.split(' ')),
            ["auxv"] => {
                let user = process.credentials.user.real.into();
                let pairs = [
                    [libc::AT_PAGESZ, 4096],
                    [libc::AT_CLKTCK, 100],
                    [libc::AT_UID, user],
                    [libc::AT_NULL, 0],
                ];
                Entry::File(pairs.into_iter().flatten().flat_map(u64::to_ne_bytes).collect())
            }
            ["cgroup"] => Entry::text("0::/\n"),
            ["cmdline"] => joined(&process.arguments),
            ["environ"] => joined(&process.environment),
            ["comm"] => Entry::text(format!("{name}\n")),
            [name @ ("cwd" | "root")] => {
                let directory = if *name == "cwd" { &process.directory } else { &process.root };
                Entry::Symlink([b"/", directory.strip_prefix(b"/").unwrap_or(directory)].concat())
            }
            ["exe"] => Entry::Symlink(process.executable_link()),
            [RunningFile::REMOVED] => Entry::Memory(process.running.clone().filter(|it| it.is_removed)?.file),
            ["maps"] => Entry::text(process.memory.as_ref()?.lock().describe()),
            ["fd"] => Entry::directory(process.descriptors.numbers()),
            ["fd", descriptor] => {
                Entry::Descriptor(process.descriptors.get(descriptor.parse().ok()?).ok()?.file)
            }
            ["net"] => Entry::directory(Files::SOCKET_TABLES),
            ["net", name] if Files::SOCKET_TABLES.contains(name) => {
                Entry::text(self.node.files.socket_table(name, self.node.identity.owner.user))
            }
            ["limits"] => {
                let [soft, hard] = process.limit(libc::RLIMIT_NOFILE);
                Entry::text(format!(
                    "Limit Soft Limit Hard Limit Units\nMax open files {soft} {hard} files\n"
                ))
            }
            ["mounts"] => mounts(
                "/dev/vda / ext4 rw 0 0\nproc /proc proc rw 0 0\n",
                "cgroup /sys/fs/cgroup cgroup2 ro 0 0\n",
            ),
            ["mountinfo"] => mounts(
                "1 0 254:0 / / rw - ext4 /dev/vda rw\n2 1 0:1 / /proc rw - proc proc rw\n",
                "3 1 0:2 / /sys/fs/cgroup ro - cgroup2 cgroup rw\n",
            ),
            ["stat"] => Entry::text(format!(
                "{number} ({name}) {letter} {parent} {group} {session} 0 -1 0 0 0 0 0 {} 0 0 0 20 0 {threads} 0 {} {} {pages}{}\n",
                ticks(self.node.clock.cpu_time()),
                ticks(self.node.uptime_at_start() + process.started_at),
                RESIDENT_KIB << 10,
                " 0".repeat(28),
            )),
            ["statm"] => Entry::text(format!("{pages} {pages} 0 0 0 0 0\n")),
            ["status"] => {
                let [ignored, caught] = process.signals.ignored_and_caught();
                let Credentials { user, group, .. } = process.credentials;
                let [user, group] = [user, group]
                    .map(|it| format!("\t{}\t{}\t{}\t{}", it.real, it.effective, it.saved, it.file_system));
                let privileges = if self.node.identity.has_users {
                    privileges(&process.credentials)
                } else {
                    String::new()
                };
                Entry::text(format!(
                    "Name:\t{name}\nUmask:\t{:04o}\nState:\t{letter} ({state})\nTgid:\t{id}\nPid:\t{number}\nPPid:\t{parent}\n\
                     TracerPid:\t0\nUid:{user}\nGid:{group}\nVmSize:\t{RESIDENT_KIB} kB\nVmHWM:\t{RESIDENT_KIB} kB\n\
                     VmRSS:\t{RESIDENT_KIB} kB\nThreads:\t{threads}\nSigIgn:\t{ignored:016x}\nSigCgt:\t{caught:016x}\n{privileges}",
                    process.umask
                ))
            }
            ["task"] => Entry::directory(self.threads.of_process(id).map(ThreadId::number)),
            ["task", number, rest @ ..] if thread.is_none() => {
                let thread = self.threads.of_process(id).find(|it| it.number().to_string() == *number)?;
                return self.process_entry(process, rest, Some(thread));
            }
            _ => return None,
        })
    }

    /// The name of a thread, or else of the process's first thread. Linux keeps 15 bytes of it.
    fn command_name(&self, process: &Process, thread: Option<ThreadId>) -> String {
        let first =
            || self.threads.of_process(process.id).next().filter(|_| self.node.personality.has_processes);
        let name =
            thread.or_else(first).map(|thread| self.thread_name(thread)).filter(|name| !name.is_empty());
        let name = name.map_or_else(|| process.name(), str::to_owned);
        String::from_utf8_lossy(&name.as_bytes()[..name.len().min(15)]).into_owned()
    }

    /// A file with one value, or a directory above such files.
    fn setting(&mut self, path: &str) -> Option<Entry> {
        const UUID: &str = "/proc/sys/kernel/random/uuid";
        let processors = match self.node.identity.cpu_count {
            1 => "0".to_owned(),
            count => format!("0-{}", count - 1),
        };
        let boot_id = self.node.conditions.boot_id.unwrap_or(!self.node.seed);
        let id = if path == UUID { uuid(&mut self.node.entropy) } else { uuid(&mut Rng::new(boot_id)) };
        let cgroup = self.node.identity.memory_limit.map(cgroup_files);
        let mut settings = vec![
            ("/proc/sys/kernel/hostname", self.node.name.as_str()),
            ("/proc/sys/kernel/osrelease", &self.node.identity.kernel_release),
            ("/proc/sys/kernel/random/boot_id", &id),
            (UUID, &id),
            ("/proc/sys/net/core/somaxconn", "4096"),
            ("/proc/sys/vm/overcommit_memory", "0"),
            ("/sys/devices/system/cpu/online", &processors),
            ("/sys/devices/system/cpu/possible", &processors),
        ];
        settings.extend(cgroup.iter().flatten().map(|(name, value)| (*name, value.as_str())));
        if let Some((_, value)) = settings.iter().find(|(name, _)| *name == path) {
            return Some(Entry::text(format!("{value}\n")));
        }
        let below = settings
            .iter()
            .filter_map(|(name, _)| name.strip_prefix(path)?.strip_prefix('/')?.split('/').next());
        let mut names: Vec<&str> = below.collect();
        names.dedup();
        (!names.is_empty()).then(|| Entry::directory(names))
    }
}

/// The files of cgroup v2 in which runtimes find the limit of their container.
fn cgroup_files([memory, swap]: [u64; 2]) -> [(&'static str, String); 9] {
    let controllers =
        ["cpuset", "cpu", "cpuacct", "blkio", "memory", "pids"].map(|name| format!("\n{name}\t0\t1\t1"));
    let used = RESIDENT_KIB << 10;
    [
        ("/proc/cgroups", format!("#subsys_name\thierarchy\tnum_cgroups\tenabled{}", controllers.concat())),
        ("/sys/fs/cgroup/cgroup.controllers", "cpuset cpu io memory pids".to_owned()),
        ("/sys/fs/cgroup/cpu.max", "max 100000".to_owned()),
        ("/sys/fs/cgroup/memory.current", used.to_string()),
        ("/sys/fs/cgroup/memory.high", "max".to_owned()),
        ("/sys/fs/cgroup/memory.max", memory.to_string()),
        ("/sys/fs/cgroup/memory.stat", format!("anon {used}\nfile 0\ninactive_file 0")),
        ("/sys/fs/cgroup/memory.swap.current", "0".to_owned()),
        (
            "/sys/fs/cgroup/memory.swap.max",
            if memory + swap == u64::MAX { "max".to_owned() } else { swap.to_string() },
        ),
    ]
}

fn privileges(Credentials { groups, capabilities: sets, .. }: &Credentials) -> String {
    let groups: Vec<_> = groups.iter().map(u32::to_string).collect();
    let sets = [
        ("Inh", sets.inheritable),
        ("Prm", sets.permitted),
        ("Eff", sets.effective),
        ("Bnd", sets.bounding),
        ("Amb", sets.ambient),
    ];
    format!(
        "Groups:\t{}\n{}",
        groups.join(" "),
        sets.map(|(name, set)| format!("Cap{name}:\t{set:016x}\n")).concat()
    )
}

fn per_processor(count: u32, text: impl Fn(u32) -> String) -> String {
    (0..count).map(text).collect()
}

/// A time in the unit `USER_HZ`.
fn ticks(time: Duration) -> u128 {
    time.as_millis() / 10
}

fn uuid(rng: &mut Rng) -> String {
    let text = format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64());
    format!("{}-{}-4{}-8{}-{}", &text[..8], &text[8..12], &text[13..16], &text[17..20], &text[20..])
}
