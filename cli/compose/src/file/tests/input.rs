//! Encodings and limits.

use super::{assert_refused, environment, file, load, with_keys};

#[test]
fn encodings_and_line_breaks_give_the_same_result() {
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.into(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    let text = with_keys("environment:\n  A: |\n    \u{e9}\n    $A$B");
    let forms = [(encodings[0], "")].into_iter().chain(encodings.map(|encode| (encode, "\u{feff}")));
    for (encode, mark) in forms {
        for (newline, end) in [("\n", ""), ("\r\n", "\r\n"), ("\r", "\r")] {
            let save = |text: &str| encode(&format!("{mark}{}{end}", text.trim_end().replace('\n', newline)));
            let file =
                load(&[("c.yaml", save(&text)), (".env", save("A='1\n2'\nB=\u{1f980}"))], &[]).unwrap();
            assert_eq!(environment(&file.services[0]), ["A=\u{e9}\n1\n2\u{1f980}\n"]);
        }
    }
    assert_refused(load(&[("c.yaml", b"a: 1\nb: \xe9\n")], &[]), "c.yaml:2: ", "UTF-8");
    let utf32 = "\u{feff}a: 1".chars().flat_map(|it| u32::from(it).to_le_bytes()).collect();
    for bytes in [encodings[1]("a: 1"), encodings[2]("a: 1"), utf32] {
        assert_refused(load(&[("c.yaml", bytes)], &[]), "c.yaml:1: ", "UTF-8");
    }
}

#[test]
fn large_files_are_refused() {
    assert_refused(file(&"#".repeat((1 << 20) + 1)), "c.yaml:1: ", "1 MiB");
}

#[test]
fn deep_nesting_is_refused() {
    let aliases = lines(100, |n| format!("x-{n}: &a{n} [*a{}]", n - 1));
    assert_refused(file(&format!("x-0: &a0 x\n{aliases}")), "c.yaml:65: ", "64 levels");
    assert_refused(file(&"- ".repeat(100_000)), "c.yaml:1: ", "limit");
    assert_refused(file(&"[".repeat(100_000)), "c.yaml:1: ", "limit");
    assert_refused(file(&format!("x-a: {}", "${A-".repeat(100_000))), "c.yaml:1: ", "64 levels");
    assert_refused(file("x-a: &a [*a]"), "c.yaml:1: ", "its own anchor");
}

#[test]
fn expansion_is_bounded() {
    let aliases = lines(40, |n| format!("x-{n}: &a{n} [*a{0}, *a{0}]", n - 1));
    let long = "x".repeat(200_000);
    let services = |keys| lines(200, |n| format!("  s{n}: {{image: i, {keys}}}"));
    for (text, dotenv) in [
        (format!("x-0: &a0 x\n{aliases}"), String::new()),
        (with_keys(""), format!("A=x\n{}", "A=$A$A\n".repeat(60))),
        (with_keys(&format!("user: {long}")) + &services("extends: a"), String::new()),
        (with_keys("") + &services("environment: [A]"), format!("A={long}")),
        (with_keys(&format!("x-d: &d [{}]", "a,".repeat(1000))) + &services("depends_on: *d"), String::new()),
        (with_keys("") + &services("env_file: .env"), format!("#{long}")),
    ] {
        assert_refused(load(&[("c.yaml", text), (".env", dotenv)], &[]), "", "16 MiB");
    }
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (1..=count).map(|n| line(n) + "\n").collect()
}
