//! Generates a program whose branches log their own lines. That log judges the coverage.

use std::collections::BTreeMap;
use std::process::Command;

/// A program with nested branches. It runs until its call number `$LAST_CALL`, in which it waits for a kill.
pub(crate) struct Generated {
    lines: Vec<String>,
    /// The first line of each branch, which logs it, and the other lines of that branch.
    pub(crate) branches: BTreeMap<usize, Vec<usize>>,
    random: u64,
}

impl Generated {
    pub(crate) fn new(seed: u64, functions: usize) -> Self {
        let mut program = Self {
            lines: PRELUDE.lines().map(str::to_owned).collect(),
            branches: BTreeMap::new(),
            random: seed,
        };
        for number in 0..functions {
            program.push(&format!("fn function_{number}<T: Default>() -> Result<T, String> {{"));
            program.branch(3);
            program.push("Ok(T::default())\n}");
        }
        program.push("fn work() {");
        program.arms();
        for number in 0..functions {
            program.push(&format!("let _ = function_{number}::<u8>();"));
        }
        program.push("let _ = function_0::<String>();\n}");
        program
    }

    pub(crate) fn text(&self) -> String {
        self.lines.join("\n") + "\n"
    }

    fn push(&mut self, text: &str) {
        self.lines.extend(text.lines().map(str::to_owned));
    }

    /// Arms of one line. The test of each pattern runs, and only the last arm does.
    fn arms(&mut self) {
        self.push("match std::hint::black_box((\"get\", 7, &[1][..])) {");
        for pattern in
            ["(\"delete\", ..)", "(_, 100..=200, _)", "(_, _, [_, _])", "(_, it, _) if it > 999", "_"]
        {
            self.push(&format!("{pattern} => enter(line!()),"));
            self.branches.insert(self.lines.len(), Vec::new());
        }
        self.push("}");
    }

    /// The calls have many forms, because a compiler may derive the count of any path from the others.
    fn branch(&mut self, depth: u32) {
        self.push("enter(line!());");
        let first = self.lines.len();
        for _ in 0..depth.min(2) {
            self.random =
                self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let (heads, end): (&[&str], _) = match (self.random >> 33) % 6 {
                0 => (&["if draw(2) == 0 {", "} else {"], "}"),
                1 => (&["if draw(3) > 0 && draw(2) == 0 {"], "}"),
                2 => (&["match draw(4) {\n0 => {", "}\n1 | 2 => {", "}\n_ => {"], "}\n}"),
                3 => (&["for _ in 0..draw(3) {"], "}"),
                4 => (&["if let Err(error) = fallible() {"], "return Err(error);\n}"),
                _ => (&["let _owned = String::new();\nfallible()?;\nwhile draw(3) == 0 {"], "}"),
            };
            for head in heads {
                self.push(head);
                self.branch(depth - 1);
            }
            self.push(end);
        }
        self.branches.insert(first, (first + 1..=self.lines.len()).collect());
    }
}

/// Runs the program outside of a simulation. Returns how often each branch began, and whether the program ended before that call.
pub(crate) fn native_log(mut command: Command, last_call: u32) -> (BTreeMap<usize, u64>, bool) {
    let output = command.env("LAST_CALL", last_call.to_string()).env("IS_NATIVE", "1").output().unwrap();
    let mut counts = BTreeMap::new();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        *counts.entry(line.parse().unwrap()).or_default() += 1;
    }
    (counts, output.status.success())
}

const PRELUDE: &str = r#"
use std::cell::Cell;
thread_local! {
    static CALLS: Cell<u64> = const { Cell::new(0) };
    static LAST_CALL: u64 = std::env::var("LAST_CALL").map_or(0, |it| it.parse().unwrap());
    static IS_NATIVE: bool = std::env::var_os("IS_NATIVE").is_some();
}
pub fn main() {
    CALLS.set(0);
    work();
}
fn enter(line: u32) {
    IS_NATIVE.with(|is_native| std::io::Write::write_all(&mut std::io::stdout(), format!("{line}\n").repeat(usize::from(*is_native)).as_bytes())).unwrap();
    draw(1);
}
fn fallible() -> Result<(), String> {
    if draw(5) == 0 { Err(String::new()) } else { Ok(()) }
}
fn draw(bound: u64) -> u64 {
    CALLS.set(CALLS.get() + 1);
    if CALLS.get() == LAST_CALL.with(|it| *it) {
        [wait_for_a_kill, exit][usize::from(IS_NATIVE.with(|it| *it))]();
    }
    (CALLS.get().wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 33) % bound
}
fn wait_for_a_kill() { std::thread::sleep(std::time::Duration::from_secs(1000)) }
fn exit() { std::process::exit(1) }
"#;
