//! Reads the stacks that runtimes print. Each reader skips the lines that it does not know.

/// The stacks of some threads. The innermost frame comes first.
pub(super) type Dump = Vec<(Name, Vec<Frame>)>;

/// The way in which a runtime identifies a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    /// The thread that has printed the stack.
    Asked,
    /// The result of gettid(2).
    Number(u32),
    /// A `pthread_t`, which is the thread pointer on x86-64.
    Pointer(u64),
    /// A task of the thread that has printed the stack.
    Task,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) function: String,
    pub(super) file: String,
    pub(super) line: Option<u32>,
    /// In units of UTF-16, from 1. Only V8 has it.
    pub(super) column: Option<u32>,
    /// The whole name of the class, if `file` is only the name of its source.
    pub(super) class: Option<String>,
}

impl Frame {
    /// `location` is a file, which a colon and a line can follow.
    fn new(function: &str, location: &str) -> Self {
        let (file, line) = split_number(location);
        Self { function: function.to_owned(), file: file.to_owned(), line, ..Self::default() }
    }
}

pub(super) fn python(text: &str) -> Dump {
    let heading = |line: &str| {
        if line == "Task" {
            return Some(Name::Task);
        }
        let rest = line.strip_prefix("Thread 0x").or_else(|| line.strip_prefix("Current thread 0x"))?;
        u64::from_str_radix(rest.split(' ').next()?, 16).ok().map(Name::Pointer)
    };
    threads(text, heading, |line| {
        let (file, rest) = line.strip_prefix("  File \"")?.rsplit_once("\", line ")?;
        let (line, function) = rest.split_once(" in ")?;
        Some(Frame {
            function: unescaped(function),
            file: unescaped(file),
            line: line.parse().ok(),
            ..Frame::default()
        })
    })
}

pub(super) fn v8(text: &str) -> Dump {
    let frame = |line: &str| {
        let named = line.strip_suffix(')').and_then(|line| line.split_once(" ("));
        let (function, location) = named.unwrap_or(("", line.strip_prefix("async ").unwrap_or(line)));
        let (location, column) = split_number(location);
        let location = location.strip_prefix("file://").map_or_else(|| location.to_owned(), path_of_url);
        Frame { column, ..Frame::new(function, &location) }
    };
    vec![(Name::Asked, text.lines().map(frame).filter(|frame| frame.line.is_some()).collect())]
}

pub(super) fn java(text: &str) -> Dump {
    let heading = |line: &str| {
        let number = line.strip_prefix('"')?.rsplit_once(" nid=")?.1.split(' ').next()?;
        let parsed =
            number.strip_prefix("0x").map_or_else(|| number.parse(), |it| u32::from_str_radix(it, 16));
        parsed.ok().map(Name::Number)
    };
    // The report of a deadlock repeats stacks, under headings without a number.
    let text = text.split("\nJNI global ref").next().unwrap_or_default();
    threads(text, heading, |line| {
        let (method, location) = line.strip_prefix("\tat ")?.strip_suffix(')')?.rsplit_once('(')?;
        let class = method.rsplit_once('.')?.0;
        let function = &method[class.rfind('.').map_or(0, |dot| dot + 1)..];
        // A module and its version can precede the file.
        Some(Frame { class: Some(class.to_owned()), ..Frame::new(function, location.rsplit('/').next()?) })
    })
}

pub(super) fn ruby(text: &str) -> Dump {
    let frame = |line: &str| {
        let (location, function) = line.strip_prefix("\tfrom ")?.split_once(":in ")?;
        Some(Frame::new(function.trim_matches(['`', '\'']), location))
    };
    vec![(Name::Asked, text.lines().rev().filter_map(frame).collect())]
}

/// Reads a dump in which the frames of each thread follow its heading.
fn threads(text: &str, heading: fn(&str) -> Option<Name>, frame: fn(&str) -> Option<Frame>) -> Dump {
    let mut dump = Dump::new();
    for line in text.lines() {
        dump.extend(heading(line).map(|name| (name, Vec::new())));
        dump.last_mut().into_iter().for_each(|(_, frames)| frames.extend(frame(line)));
    }
    dump
}

/// Undoes the escapes `\xe9`, `\u20ac` and `\U0001f600`, in which Python prints all characters beyond ASCII.
fn unescaped(text: &str) -> String {
    let mut parts = text.split('\\');
    let mut whole = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let digits = [('x', 2), ('u', 4), ('U', 8)].into_iter().find(|(letter, _)| part.starts_with(*letter));
        let escape = digits.and_then(|(_, count)| {
            let (code, rest) = part[1..].split_at_checked(count)?;
            Some((char::from_u32(u32::from_str_radix(code, 16).ok()?)?, rest))
        });
        let (first, rest) = escape.unwrap_or(('\\', part));
        whole.push(first);
        whole.push_str(rest);
    }
    whole
}

/// Undoes the escapes of a URL, such as `%C3%A9`.
fn path_of_url(text: &str) -> String {
    let mut parts = text.split('%');
    let mut whole = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let escape = part
            .split_at_checked(2)
            .and_then(|(code, rest)| Some((u8::from_str_radix(code, 16).ok()?, rest)));
        let (first, rest) = escape.unwrap_or((b'%', part));
        whole.push(first);
        whole.extend(rest.as_bytes());
    }
    String::from_utf8_lossy(&whole).into_owned()
}

/// Splits off a colon and a number at the end.
fn split_number(text: &str) -> (&str, Option<u32>) {
    let split = text.rsplit_once(':').and_then(|(start, number)| Some((start, Some(number.parse().ok()?))));
    split.unwrap_or((text, None))
}

#[cfg(test)]
mod tests {
    use super::{Dump, java, python, ruby, v8};

    #[test]
    fn each_runtime_has_its_innermost_frame_first() {
        type Case = (fn(&str) -> Dump, &'static str, &'static str);
        let cases: [Case; 7] = [
            (
                python,
                "Thread 0x1\n  File \"/caf\\xe9/\\u20ac\\U0001f600\\x.py\", line 2 in gr\\xfc\\xdf\n",
                "Pointer(1): grüß /café/€😀\\x.py 2",
            ),
            (v8, "file:///caf%C3%A9%20x/100%.mjs:7:1", "Asked:  /café x/100%.mjs 7"),
            (
                python,
                "Fatal Python error: \n\nThread 0x00000000000000ff [mail] (most recent call first):\n  File \"/a b/m.py\", line 25 in \
                 send\n  File \"<frozen os>\", line ??? in run\n\nCurrent thread 0x10 (most recent call first):\n  <no Python frame>\n",
                "Pointer(255): send /a b/m.py 25, run <frozen os> 0; Pointer(16): ",
            ),
            (
                v8,
                "new Pool (/app/pool.js:3:14)\nArray.map (<anonymous>)\nfile:///app/a.mjs:7:1\nasync Test.run (node:internal/test:9:2)",
                "Asked: new Pool /app/pool.js 3,  /app/a.mjs 7, async Test.run node:internal/test 9",
            ),
            (
                java,
                "\"main\" #1 prio=5 tid=0x1 nid=0x1a waiting\n\tat java.lang.Thread.sleep(java.base@17.0.1/Native Method)\n\
                 \t- locked <0x2> (a a.Shop)\n\tat a.Shop$1.run(Shop.java:12)\n\nJNI global refs: 4\n\"main\":\n\tat a.B.c(B.java:1)\n",
                "Number(26): Thread.sleep Native Method 0, Shop$1.run Shop.java 12",
            ),
            (
                java,
                "\"main\" #1 [9] tid=0x1 nid=9 runnable\n\tat Shop.main(Shop.java:3)\n",
                "Number(9): Shop.main Shop.java 3",
            ),
            (
                ruby,
                "\tfrom t.rb:9:in `<main>'\n\tfrom t.rb:2:in 'Shop#sell'\n",
                "Asked: Shop#sell t.rb 2, <main> t.rb 9",
            ),
        ];
        for (parse, text, expected) in cases {
            let thread = |(name, frames): (super::Name, Vec<super::Frame>)| {
                let frames =
                    frames.iter().map(|it| format!("{} {} {}", it.function, it.file, it.line.unwrap_or(0)));
                format!("{name:?}: {}", frames.collect::<Vec<_>>().join(", "))
            };
            assert_eq!(parse(text).into_iter().map(thread).collect::<Vec<_>>().join("; "), expected);
        }
    }
}
