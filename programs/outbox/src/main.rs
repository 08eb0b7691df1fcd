//! An outbox server. `--help` lists its options.

fn main() -> std::process::ExitCode {
    outbox_program::main()
}
