//! Opens the HTML report in a real browser: two sizes, light and dark, by keyboard, by screen reader, without its
//! script.

use std::path::{Path, PathBuf};

use samestep_test_support::browser::Browser;
use samestep_test_support::require;
use serde_json::json;

use crate::command::Workspace;

/// A report on lanes that diverged early and late, failed, and were skipped.
fn failing() -> (Workspace, PathBuf) {
    let workspace = Workspace::new();
    let lanes = "--lane control/ --lane planted/late --lane planted/local-time --lane unruly/panicking \
                 --lane unruly/skipping --lane unruly/skipping-sometimes";
    workspace
        .run(&format!("{lanes} --iterations 10 --report page.html"))
        .check(1, &["FAILED   planted/late"]);
    let path = workspace.path().join("page.html");
    (workspace, path)
}

fn passing() -> (Workspace, PathBuf) {
    let workspace = Workspace::new();
    let tame = [("SAMESTEP_FIXTURE", "tame")];
    workspace.run_with("--bless --iterations 2", &tame).check(0, &[]);
    workspace.run_with("--iterations 100 --report page.html", &tame).check(0, &["ok: 1 passed"]);
    let path = workspace.path().join("page.html");
    (workspace, path)
}

/// Whether the element is within the visible part of its frame, or of the window.
const IN_VIEW: &str = "(() => {
  const row = document.querySelector('#lane-planted-late tr.first').getBoundingClientRect();
  const frame = document.querySelector('#lane-planted-late .scroll').getBoundingClientRect();
  return row.height > 0 && row.top >= frame.top && row.bottom <= frame.bottom;
})()";

/// The lowest contrast of any text with its background, by WCAG 2.2.
const CONTRAST: &str = "(() => {
  const parse = (text) => (text.match(/[\\d.]+/g) || []).map(Number);
  const behind = (element) => {
    for (let at = element; at; at = at.parentElement) {
      const [red, green, blue, alpha = 1] = parse(getComputedStyle(at).backgroundColor);
      if (alpha > 0) return [red, green, blue];
    }
  };
  const light = (color) => {
    const [red, green, blue] = color.map((part) => {
      const share = part / 255;
      return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  let least = 21;
  for (const element of document.querySelectorAll('body *:not(script)')) {
    if (![...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim())) continue;
    const pair = [light(parse(getComputedStyle(element).color).slice(0, 3)), light(behind(element))];
    least = Math.min(least, (Math.max(...pair) + 0.05) / (Math.min(...pair) + 0.05));
  }
  return least;
})()";

/// One test, because starting a browser costs more than all checks of a page.
#[test]
fn the_report_works_in_a_browser() {
    let browser = &mut require!(Browser::start());
    let (_workspace, path) = passing();
    a_passing_run(browser, &path);
    let (_workspace, path) = failing();
    a_failing_run(browser, &path);
    the_keyboard_reaches_every_run(browser, &path);
    a_screen_reader_hears_names(browser, &path);
    light_and_dark_can_be_read(browser, &path);
    nothing_is_wider_than_the_window(browser, &path);
    // Last, because scripts stay disabled.
    without_its_script_everything_stands_there(browser, &path);
}

fn a_failing_run(browser: &mut Browser, path: &Path) {
    browser.resize(1280, 900);
    browser.open(path);
    assert_eq!(browser.evaluate("document.querySelector('h1').textContent"), "Not OK: 5 of 7 lanes failed");
    assert_eq!(browser.evaluate(IN_VIEW), true);
    let marked = browser.evaluate("document.querySelector('#lane-planted-late tr.first').innerText");
    let marked = marked.as_str().unwrap();
    assert!(marked.contains("701") && marked.matches("created|at=2001-09-09T").count() == 2, "{marked}");
    assert_eq!(browser.complaints(), [""; 0]);
}

fn nothing_is_wider_than_the_window(browser: &mut Browser, path: &Path) {
    for (width, height) in [(1280, 900), (360, 740)] {
        browser.resize(width, height);
        browser.open(path);
        let widest = browser.evaluate("document.documentElement.scrollWidth").as_u64().unwrap();
        assert!(widest <= width.into(), "{widest} at {width} pixels");
        assert_eq!(browser.evaluate(IN_VIEW), true, "at {width} pixels");
    }
}

fn light_and_dark_can_be_read(browser: &mut Browser, path: &Path) {
    let mut pages = Vec::new();
    for scheme in ["light", "dark"] {
        browser.prefer(scheme);
        browser.open(path);
        pages.push(browser.evaluate("getComputedStyle(document.body).backgroundColor"));
        let least = browser.evaluate(CONTRAST).as_f64().unwrap();
        assert!(least >= 4.5, "{scheme}: {least}");
    }
    assert_eq!(pages, [json!("rgb(255, 255, 255)"), json!("rgb(20, 23, 28)")]);
}

fn the_keyboard_reaches_every_run(browser: &mut Browser, path: &Path) {
    browser.open(path);
    let is_in_matrix = "document.activeElement.getAttribute('role') === 'gridcell'";
    for _ in 0..40 {
        browser.press("Tab");
        if browser.evaluate(is_in_matrix) == true {
            break;
        }
    }
    assert_eq!(browser.evaluate(is_in_matrix), true, "Tab gets there");
    let mut detail = |keys: &[&str]| {
        for key in keys {
            browser.press(key);
        }
        browser.evaluate("document.getElementById('detail').textContent").as_str().unwrap().to_owned()
    };
    let first = detail(&["ArrowRight", "ArrowLeft"]);
    assert!(first.starts_with("canary/hash-order, iteration 0: transcript A, digest "), "{first}");
    assert!(first.contains("time zone (TZ): UTC; locale"), "{first}");
    let other = detail(&["ArrowDown", "ArrowDown", "ArrowDown", "End"]);
    assert!(other.starts_with("planted/local-time, iteration 9: transcript "), "{other}");
    let last = detail(&["PageDown", "ArrowDown", "ArrowRight"]);
    assert!(last.starts_with("unruly/skipping-sometimes, iteration 9: transcript A"), "{last}");
    let left = detail(&["ArrowLeft"; 4]);
    assert!(left.starts_with("unruly/skipping-sometimes, iteration 5: skipped: seven is too many"), "{left}");
}

fn a_screen_reader_hears_names(browser: &mut Browser, path: &Path) {
    browser.open(path);
    let accessible = browser.accessible();
    let named = |role: &'static str| {
        let of_role = accessible.iter().filter(move |(other, _)| other == role);
        of_role.map(|(_, name)| name.as_str())
    };
    assert_eq!(named("heading").next(), Some("Not OK: 5 of 7 lanes failed"));
    assert_eq!(named("main").count(), 1);
    assert_eq!(named("grid").collect::<Vec<_>>(), ["Every run"]);
    assert!(named("region").any(|name| name == "both transcripts of planted/late"), "{accessible:?}");
    assert!(named("rowheader").any(|name| name == "first difference, 701"), "{accessible:?}");
    assert_eq!(named("gridcell").count(), 7 * 10);
    for role in ["region", "article", "heading", "link", "gridcell", "columnheader", "rowheader"] {
        assert!(named(role).all(|name| !name.trim().is_empty()), "a nameless {role}");
    }
}

fn without_its_script_everything_stands_there(browser: &mut Browser, path: &Path) {
    browser.call("Emulation.setScriptExecutionDisabled", &json!({"value": true}));
    browser.open(path);
    let accessible = browser.accessible();
    let is_announced = |text: &str| accessible.iter().any(|(_, name)| name.contains(text));
    for text in ["Not OK", "first difference, 701", "created|at=2001-09-09T", "the planted panic"] {
        assert!(is_announced(text), "{text}");
    }
}

fn a_passing_run(browser: &mut Browser, path: &Path) {
    for (width, height) in [(1280, 900), (360, 740)] {
        browser.resize(width, height);
        browser.open(path);
        assert_eq!(browser.evaluate("document.title"), "OK: 1 lanes passed");
        assert_eq!(browser.evaluate("document.querySelectorAll('.failure').length"), 0);
        assert_eq!(browser.evaluate("document.querySelectorAll('.matrix td.a').length"), 100);
        let widest = browser.evaluate("document.documentElement.scrollWidth").as_u64().unwrap();
        assert!(widest <= width.into(), "{widest} at {width} pixels");
        assert_eq!(browser.complaints(), [""; 0]);
    }
}
