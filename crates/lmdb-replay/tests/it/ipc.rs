//! Tests frames, messages, a kernel that a king drives, and a serf that this crate drives.

use std::ffi::OsStr;
use std::fs;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use samestep_lmdb_replay::Machine;
use samestep_lmdb_replay::ipc::newt::{Decoder, FrameError, encode};
use samestep_lmdb_replay::ipc::{
    ClientError, MessageError, SerfHost, SerfMachine, SerfProcess, ServeError, mars, serf, serve,
};
use samestep_lmdb_replay::machine::{Budget, FailureKind, NockMachine};
use samestep_lmdb_replay::play::{PlayError, PlayOptions, ReplayFailure, Start, play};
use samestep_lmdb_replay::rock;
use samestep_noun::{CueError, Noun};
use samestep_test_support::{HANG_TIMEOUT, piers, require};

use crate::genuine::Mugs;
use crate::kernel;

/// A message: whether the king sent it, the mug of its noun, and its frame.
struct RecordedMessage {
    is_king: bool,
    mug: u32,
    frame: Vec<u8>,
}

/// Creates an executable shell script. A shell writes it, because a child of another test could inherit a descriptor of
/// this process. The script would then fail to start with `ETXTBSY`.
fn write_script(path: &Path, script: &str) {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#]).arg(path).arg(script);
    assert!(shell.status().unwrap().success());
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

/// A conversation recorded from Vere 3.0's C code.
fn conversation() -> Vec<RecordedMessage> {
    let text = include_str!("../data/ipc-v30.txt");
    let said = |line: &str| {
        let [who, mug, frame] = line.split(' ').collect::<Vec<_>>().try_into().unwrap();
        RecordedMessage {
            is_king: who == "king",
            mug: u32::from_str_radix(mug, 16).unwrap(),
            frame: unhex(frame),
        }
    };
    text.lines().filter(|line| !line.starts_with('#')).map(said).collect()
}

#[test]
fn a_second_conversation_is_read_and_written_byte_for_byte() {
    let text = require!(piers::read("ipc-v30.jsonl"));
    let said = |line: &str| {
        let said: serde_json::Value = serde_json::from_str(line).unwrap();
        RecordedMessage {
            is_king: said["dir"] == "king>serf",
            mug: u32::from_str_radix(said["mug"].as_str().unwrap(), 16).unwrap(),
            frame: unhex(said["frame"].as_str().unwrap()),
        }
    };
    check_round_trips(&text.lines().map(said).collect::<Vec<_>>());
}

#[test]
fn genuine_messages_are_read_and_written_byte_for_byte() {
    check_round_trips(&conversation());
}

#[test]
fn only_texts_to_print_are_slogs() {
    for (text, is_slog) in [
        ("[%slog 0 %leaf 97 0]", true),
        ("[%flog 'text']", true),
        ("[%live 0]", false),
        ("[%work %done 1 7 0]", false),
    ] {
        assert_eq!(serf::Reply::from_noun(&text.parse().unwrap()).unwrap().is_slog(), is_slog, "{text}");
    }
}

/// Each frame is decoded to a typed message, which is encoded to the same bytes.
fn check_round_trips(conversation: &[RecordedMessage]) {
    assert!(!conversation.is_empty());
    for said in conversation {
        let mut decoder = Decoder::new(1 << 20);
        decoder.handle_bytes(&said.frame);
        let noun = Noun::cue(decoder.poll_frame().unwrap().unwrap()).unwrap();
        assert!(decoder.is_empty());
        assert_eq!(noun.mug(), said.mug);
        let again = if said.is_king {
            serf::Command::from_noun(&noun).unwrap().to_noun()
        } else {
            serf::Reply::from_noun(&noun).unwrap().to_noun()
        };
        assert_eq!(encode(&again.jam()).unwrap(), said.frame, "{noun}");
    }
}

/// Frames can arrive in portions of any size, several at once, and with padding.
#[test]
fn frames_are_decoded_from_chunks_of_any_size() {
    let said = conversation();
    let stream: Vec<u8> = said.iter().flat_map(|said| said.frame.clone()).collect();
    for portion in [1, 2, 3, 5, 7, 64, 1000, stream.len()] {
        let mut decoder = Decoder::new(1 << 20);
        let mut frames = Vec::new();
        for bytes in stream.chunks(portion) {
            decoder.handle_bytes(bytes);
            while let Some(jam) = decoder.poll_frame().unwrap() {
                frames.push(encode(jam).unwrap());
            }
        }
        assert!(decoder.is_empty());
        assert!(frames.iter().eq(said.iter().map(|said| &said.frame)), "in portions of {portion}");
    }
    let jam = [Noun::from(("live", 0)).jam(), vec![0; 5]].concat();
    let padded = Noun::cue(&jam).unwrap();
    assert_eq!(serf::Reply::from_noun(&padded), Ok(serf::Reply::Live));
}

/// Bytes that are not a frame are an error. No memory is allocated for a length before its bytes arrive.
#[test]
fn broken_streams_are_reported() {
    let read = |mut bytes: &[u8]| Decoder::new(100).read_frame(&mut bytes);
    assert!(matches!(read(b"play: events 3-67"), Err(FrameError::Mark { found: b'p' })));
    assert!(matches!(read(&[0, 0, 0, 0, 0]), Err(FrameError::Empty)));
    let too_long = read(&[0, 101, 0, 0, 0]);
    assert!(matches!(too_long, Err(FrameError::TooLong { bytes: 101, frame_bytes_max: 100 })));
    assert!(matches!(read(&[0, 2, 0, 0, 0, 1]), Err(FrameError::Cut)));
    assert!(matches!(read(&[0, 2]), Err(FrameError::Cut)));
    assert!(matches!(read(&[]), Ok(None)));
}

/// Encodes and decodes the messages of protocol 2, as specified.
#[test]
fn messages_of_protocol_2_are_read_and_written() {
    let commands = [
        "[%poke 5000 [%g 0] %wake 0]",
        "[%peek 0 0 %x]",
        "[%sync %save 0]",
        "[%live %pack 0]",
        "[%live %meld 0]",
        "[%quiz %quac 0]",
        "[%quiz %quic 0]",
        "[%exit 0]",
        "[%boot [1 2] 3 4]",
    ];
    for text in commands {
        let noun: Noun = text.parse().unwrap();
        assert_eq!(mars::Command::from_noun(&noun).unwrap().to_noun(), noun, "{text}");
    }
    let replies = [
        "[%ripe [2 [%vere 0] 0] [256 0] 97 12345]",
        "[%poke 0 [[%g 0] %done 0] 0]",
        "[%poke 1 [%exit 0] 0]",
        "[%peek 0 0]",
        "[%sync 97 12345]",
        "[%live 0]",
        "[%slog 0 %leaf 97 0]",
        "[%flog 'text']",
        "[%quiz 7]",
    ];
    for text in replies {
        let noun: Noun = text.parse().unwrap();
        assert_eq!(mars::Reply::from_noun(&noun).unwrap().to_noun(), noun, "{text}");
    }
    for text in ["[%poke 0]", "[%sync %load 0]", "[%exit 1]", "7", "[%live %save 0]", "[%boot 0]"] {
        let outcome = mars::Command::from_noun(&text.parse().unwrap());
        assert!(matches!(outcome, Err(MessageError::Unknown { .. })), "{text}");
    }
    for text in ["[%poke 2 0]", "[%ripe [2 0] [0 0] 1 0x100000000]", "[%live 1]", "[%poke 1 7]", "7"] {
        let outcome = mars::Reply::from_noun(&text.parse().unwrap());
        assert!(matches!(outcome, Err(MessageError::Unknown { .. })), "{text}");
    }
}

#[derive(Default)]
struct Host {
    saved: Vec<u64>,
    limits: Vec<u64>,
}

impl SerfHost for Host {
    fn limit(&mut self, mil: u64) {
        self.limits.push(mil);
    }

    fn save(&mut self, event: u64, _: u32, _: Vec<u8>) -> std::io::Result<()> {
        self.saved.push(event);
        Ok(())
    }

    fn cram(&mut self, _: u64, _: Vec<u8>) -> std::io::Result<()> {
        Err(std::io::ErrorKind::StorageFull.into())
    }
}

/// In a conversation with a genuine king, the replies equal those of the genuine serf byte for byte: boot, play, work,
/// a crash with its replacement, a peek, and a crash in a replay, which has no replacement.
#[test]
fn replies_equal_those_recorded_from_vere() {
    let said = conversation();
    let join = |is_king: bool| -> Vec<u8> {
        said.iter().filter(|said| said.is_king == is_king).flat_map(|said| said.frame.clone()).collect()
    };
    let mut host = Host::default();
    let mut heard = Vec::new();
    let kernel = NockMachine::new(Budget::default());
    let code = serve(kernel, 0, &mut host, &mut join(true).as_slice(), &mut heard).unwrap();
    assert_eq!(code, 0);
    assert_eq!(heard, join(false));
    assert_eq!(host.saved, [12]);
    assert!(host.limits.contains(&5000));
    let mut limits = Vec::new();
    for message in &said {
        let noun = Noun::cue(&message.frame[5..]).unwrap();
        if message.is_king {
            match serf::Command::from_noun(&noun).unwrap() {
                serf::Command::Work { mil, .. } | serf::Command::Peek { mil, .. } => limits.push(mil),
                serf::Command::Play { .. } => limits.push(0),
                _ => {}
            }
        } else if let Ok(serf::Reply::WorkSwap { .. }) = serf::Reply::from_noun(&noun) {
            // The event that replaces a failed one has as much time again.
            limits.push(*limits.last().unwrap());
        }
    }
    assert_eq!(host.limits, limits);
}

/// A king at another event gets an error, and `%exit` ends the serf.
#[test]
fn out_of_sequence_commands_are_refused() {
    let send = |commands: &[&str]| {
        let frames: Vec<u8> =
            commands.iter().flat_map(|text| encode(&text.parse::<Noun>().unwrap().jam()).unwrap()).collect();
        let kernel = NockMachine::new(Budget::default());
        serve(kernel, 0, &mut Host::default(), &mut frames.as_slice(), &mut Vec::new())
    };
    let other = |outcome| matches!(outcome, Err(ServeError::OtherEvent { event: 0, .. }));
    assert!(other(send(&["[%live %save 12]"])));
    assert!(other(send(&["[%play 2 [1 0] 0]"])));
    assert!(matches!(send(&["[%live %shave 12]"]), Err(ServeError::Message(_))));
    assert!(matches!(send(&["[%live %exit 7]", "[%live %shave 12]"]), Ok(7)));
}

fn serf_in(dir: &Path) -> SerfProcess {
    SerfProcess::new(env!("CARGO_BIN_EXE_samestep-serf"), dir)
}

/// A replay through a serf's process gives the same mugs as one in this process, from the first event and from a rock.
/// The states of both are interchangeable.
#[test]
fn a_replay_through_a_process_is_the_same() {
    let events = kernel::events();
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(&dir.path().join("pier"), &events, &[20]);
    let (mut here, mut there) = (Mugs::default(), Mugs::default());
    let nock = NockMachine::new(Budget::default());
    let (mut replay, report) = play(&pier, nock, None, &PlayOptions::default(), &mut here).unwrap();
    let serf = SerfMachine::start(serf_in(&dir.path().join("serf"))).unwrap();
    let (mut through, other) = play(&pier, serf, None, &PlayOptions::default(), &mut there).unwrap();
    assert_eq!(here.0, there.0);
    assert_eq!(report, other);
    let state = replay.machine_mut().0.snapshot().unwrap();
    assert_eq!(through.machine_mut().0.snapshot().unwrap(), state);
    // Back to an earlier state, which was saved by this process.
    let mut options = PlayOptions::default();
    (options.target, options.start) = (Some(30), Start::First);
    let nock = NockMachine::new(Budget::default());
    let (mut replay, report) = play(&pier, nock, None, &options, &mut ()).unwrap();
    let serf = &mut through.machine_mut().0;
    serf.restore(30, &replay.machine_mut().0.snapshot().unwrap()).unwrap();
    assert_eq!((serf.event(), Some(serf.mug().into())), (30, report.replay.state_hash));
    serf.reclaim(samestep_lmdb_replay::machine::Reclaim::Thorough).unwrap();
    serf.poke(31, &events[30].jam).unwrap();
    assert_eq!(serf.mug(), events[30].mug);
}

/// Replays genuine piers through a serf.
#[test]
fn genuine_piers_replay_through_a_process() {
    let scratch = tempfile::tempdir().unwrap();
    require!(piers::unpack(scratch.path()));
    for entry in fs::read_dir(scratch.path().join("good")).unwrap() {
        let root = entry.unwrap().path();
        let pier = samestep_lmdb_replay::vere::Pier::open(
            &root,
            samestep_lmdb_replay::vere::Access::Read,
            samestep_lmdb_replay::lock::ProcessIds::Honour,
        );
        let pier = pier.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let serf = SerfMachine::start(serf_in(dir.path())).unwrap();
        let (_, report) = play(&pier, serf, None, &PlayOptions::default(), &mut ()).unwrap();
        println!("{}: {} mugs agree", root.display(), report.replay.verified);
        assert!(report.replay.verified > 0);
    }
}

/// An event that fails in the other process ends the replay with the state before it, like one in this process.
#[test]
fn crash_in_a_serf_is_reported() {
    let mut events = kernel::events();
    events.truncate(10);
    kernel::append(&mut events, ("fail", 0));
    let dir = tempfile::tempdir().unwrap();
    let pier = kernel::write(&dir.path().join("pier"), &events, &[]);
    let serf = SerfMachine::start(serf_in(&dir.path().join("serf"))).unwrap();
    let outcome = play(&pier, serf, None, &PlayOptions::default(), &mut ());
    let Err(PlayError::Replay(ReplayFailure::Event { number: 11, kind, source, .. })) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!(kind, FailureKind::Crash);
    assert_eq!(source.to_string(), "the serf failed to apply event 11, with the code %exit: [1953069157 0]");
}

/// A process that ends, sends an unexpected reply or prints text gives the matching error.
#[test]
fn misbehaving_serf_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let start = |name: &str, script: &str| {
        let path = dir.path().join(name);
        write_script(&path, script);
        SerfMachine::start(SerfProcess::new(path, dir.path()))
    };
    let say = |noun: &str| {
        let frame = encode(&noun.parse::<Noun>().unwrap().jam()).unwrap();
        format!("printf '{}'", frame.iter().fold(String::new(), |text, byte| format!("{text}\\{byte:03o}")))
    };
    assert!(matches!(start("silent", "exit 0"), Err(ClientError::Ended)));
    let text = start("text", "echo urbit 3.0");
    assert!(matches!(text, Err(ClientError::Frame(FrameError::Mark { found: b'u' }))), "{text:?}");
    let live = start("live", &say("[%live 0]"));
    assert!(matches!(&live, Err(ClientError::Unexpected { found, .. }) if found == "live"), "{live:?}");
    let mars = start("mars", &say("[%ripe [2 139 4] 0 0]"));
    assert!(matches!(mars, Err(ClientError::Protocol { found: 2 })), "{mars:?}");
    let none = SerfMachine::start(SerfProcess::new(dir.path().join("none"), dir.path()));
    assert!(matches!(none, Err(ClientError::Start { .. })));
    // The serf sends a slog and then a reply to `%work` where `%play` was sent.
    let script = [say("[%ripe [1 139 4] 0 0]"), say("[%slog 0 %leaf 97 0]"), say("[%work %done 1 7 0]")];
    let mut serf = start("work", &format!("{}\ncat >/dev/null", script.join("\n"))).unwrap();
    let outcome = serf.poke(1, &Noun::from((1, 2)).jam());
    assert!(matches!(outcome, Err(ClientError::Unexpected { asked: "%play", .. })), "{outcome:?}");
    assert_eq!(SerfMachine::failure_kind(&ClientError::Ended), FailureKind::Lost);
}

/// A saved or restored state does not stay on the disk as a rock.
#[test]
fn exchanged_rocks_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let boot: Vec<Vec<u8>> = kernel::events()[..2].iter().map(|event| event.jam.clone()).collect();
    let mut serf = SerfMachine::start(serf_in(dir.path())).unwrap();
    serf.boot(&boot).unwrap();
    let state = serf.snapshot().unwrap();
    assert_eq!(rock::list(dir.path()).unwrap().len(), 0, "after a save");
    serf.restore(2, &state).unwrap();
    assert_eq!(rock::list(dir.path()).unwrap().len(), 0, "after a restore");
    assert_eq!(serf.snapshot().unwrap(), state);
    assert!(serf.restore(2, b"no rock").is_err());
    assert_eq!(rock::list(dir.path()).unwrap().len(), 0, "after a restore that failed");
}

/// Both ends decode events that need more memory than the default limit, like those that boot a large ship.
#[test]
fn large_events_are_decoded() {
    // The starts of six million cells, without their contents. Each takes two bits.
    let jam = vec![0x55; 1_500_000];
    let dir = tempfile::tempdir().unwrap();
    let mut serf = SerfMachine::start(serf_in(dir.path())).unwrap();
    let outcome = serf.poke(1, &jam);
    assert!(
        matches!(outcome, Err(ClientError::Payload { source: CueError::UnexpectedEnd { .. } })),
        "{outcome:?}"
    );
    let (kernel, frame) = (NockMachine::new(Budget::default()), encode(&jam).unwrap());
    let outcome = serve(kernel, 0, &mut Host::default(), &mut frame.as_slice(), &mut Vec::new());
    let Err(ServeError::Message(MessageError::Cue(error))) = outcome else { panic!("{outcome:?}") };
    assert!(matches!(error, CueError::UnexpectedEnd { .. }), "{error}");
}

/// The path of a pier can have any bytes.
#[test]
fn a_serf_takes_any_path() {
    let dir = tempfile::tempdir().unwrap();
    // Other systems than Linux may allow only UTF-8.
    let name: &[u8] = if cfg!(target_os = "linux") { b"pier \xFF" } else { b"pier" };
    let serf = SerfMachine::start(serf_in(&dir.path().join(OsStr::from_bytes(name)))).unwrap();
    assert_eq!(serf.event(), 0);
}

/// A process that sends more than is read does not keep this one waiting at the end.
#[test]
#[expect(clippy::disallowed_methods, reason = "the thread detects a hang")]
fn a_process_with_unread_output_is_ended() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("endless");
    write_script(&path, "exec yes");
    let (ended, wait) = mpsc::channel();
    // Without the thread, this test would hang instead of fail.
    thread::spawn(move || {
        let started = SerfMachine::start(SerfProcess::new(path, dir.path()));
        ended.send(matches!(started, Err(ClientError::Frame(FrameError::Mark { found: b'y' })))).unwrap();
    });
    assert_eq!(wait.recv_timeout(HANG_TIMEOUT), Ok(true));
}

/// The serf's standard output has only frames.
#[test]
fn nothing_but_frames_is_printed() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_samestep-serf"));
    command.args(["serf", dir.path().to_str().unwrap(), "0:0:0:0", "0", "0", "31", "0", "0", "0", "0"]);
    command.stdin(std::process::Stdio::null()).stdout(std::process::Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut printed = Vec::new();
    child.stdout.take().unwrap().read_to_end(&mut printed).unwrap();
    assert!(child.wait().unwrap().success());
    assert_eq!(printed, conversation()[0].frame);
}

#[test]
fn each_setter_of_a_process_changes_its_field() {
    let process = SerfProcess::new("serf", "pier").loom_bits(22).frame_bytes_max(9);
    assert_eq!((process.loom_bits, process.frame_bytes_max), (22, 9));
}
