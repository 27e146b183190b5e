//! Takes out of kubectl's output what two runs never have in common.
//!
//! # Invariants
//! - What is masked is chosen at random or read from a clock.
//! - Whatever follows from the commands stays.

use std::path::Path;

use regex::Regex;

/// What is looked for, and what stands there instead. In this order.
const PATTERNS: &[(&str, &str)] = &[
    (r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "UID"),
    (r"X509SHA256=[0-9a-f]{64}", "X509SHA256=HASH"),
    (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "TOKEN"),
    (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)", "TIME"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)? [+-]\d{4}( UTC *)?", "TIME"),
    (r"[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d [+-]\d{4}", "TIME"),
    // What Helm tells of releases, and what it logs.
    (r"[A-Z][a-z]{2} [A-Z][a-z]{2} +\d+ \d\d:\d\d:\d\d \d{4}", "TIME"),
    (r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d", "TIME"),
    // What kubectl logs: `E1217 07:00:00.000000    4242 memcache.go:265]`.
    (r"([EWI])\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ ([\w.]+):\d+\]", "$1 $2]"),
    (r#"((?:resourceVersion|resource-version|Resource Version)\\?"?[:=] *\\?"?)\d+"#, "${1}VERSION"),
    // Where a server believes to be reached from elsewhere.
    (r#"(serverAddress": ?")[^"]+"#, "${1}SERVER"),
    // Addresses of 10.96.0.0/12, except the first one, and ports of nodes, are drawn at random.
    (r"\b10\.(9[6-9]|10\d|11[01])\.(\d{2,3}\.\d+|[1-9]\.\d+|0\.\d{2,3}|0\.[02-9])\b", "SERVICE-IP"),
    (r"\b3([01]\d{3}|2[0-6]\d{2}|27[0-5]\d|276[0-7])\b", "NODE-PORT"),
    // Files that kubectl makes for diff and edit.
    (r"/tmp/[\w.-]*\d{4,}[\w./-]*", "FILE"),
];
/// In what clients log when they held a request back for more than a second: by their own limits, on a machine that was busy as well.
const HELD_BACK: &str = "client-side throttling";
/// How long ago something was, in a column of its own.
const AGE: &str = r"^(\d+[smhdy]){1,2}$";

/// The patterns, and what is to be masked of one server.
pub struct Mask {
    known: Vec<(String, &'static str)>,
    patterns: Vec<(Regex, &'static str)>,
    age: Regex,
}

impl Mask {
    /// `folder` is where the commands run.
    pub fn new(folder: &Path, server: &str) -> Self {
        let address = server.trim_start_matches("https://");
        // The last one is what our administrator is called, as kubeadm's, and the real server's here is not.
        let known = vec![
            (folder.display().to_string(), "FOLDER"),
            (address.to_owned(), "SERVER"),
            ("kubernetes-admin".to_owned(), "admin"),
        ];
        let compile = |(pattern, mask): &(&str, &'static str)| (Regex::new(pattern).unwrap(), *mask);
        Self { known, patterns: PATTERNS.iter().map(compile).collect(), age: Regex::new(AGE).unwrap() }
    }

    /// The lines of a text. Columns are as wide as what was masked in them: their blanks become two.
    pub fn lines(&self, text: &str) -> Vec<String> {
        text.lines().filter(|line| !line.contains(HELD_BACK)).map(|line| self.line(line)).collect()
    }

    fn line(&self, line: &str) -> String {
        let line = line.trim_end();
        let start = line.len() - line.trim_start().len();
        let mut blanks = 0;
        let mut masked = line[..start].to_owned();
        for character in line[start..].chars() {
            blanks = if character == ' ' { blanks + 1 } else { 0 };
            if blanks < 3 {
                masked.push(character);
            }
        }
        for (known, mask) in &self.known {
            masked = masked.replace(known, mask);
        }
        for (pattern, mask) in &self.patterns {
            masked = pattern.replace_all(&masked, *mask).into_owned();
        }
        let column = |column| if self.age.is_match(column) { "AGE" } else { column };
        masked.split("  ").map(column).collect::<Vec<_>>().join("  ")
    }
}

#[test]
fn chance_and_clocks_are_masked_and_the_rest_is_kept() {
    let mask = Mask::new(Path::new("/tmp/x"), "https://127.0.0.1:6443");
    for (line, want) in [
        ("web    1/1     2     12s     a", "web  1/1  2  AGE  a"),
        ("web    2m3s    6y352d", "web  AGE  AGE"),
        ("    ", ""),
        ("    Liveness: http-get delay=30s timeout=1s", "    Liveness: http-get delay=30s timeout=1s"),
        ("at https://127.0.0.1:6443/api in /tmp/x/one", "at https://SERVER/api in FOLDER/one"),
        ("  resourceVersion: \"12\"", "  resourceVersion: \"VERSION\""),
        ("10.96.0.1 10.101.3.4 10.96.0.17 10.244.1.0", "10.96.0.1 SERVICE-IP SERVICE-IP 10.244.1.0"),
        (r#"{\"resourceVersion\":\"12\"}"#, r#"{\"resourceVersion\":\"VERSION\"}"#),
        ("80:31234/TCP 8080/TCP", "80:NODE-PORT/TCP 8080/TCP"),
        ("E1217 07:00:00.123456   42 memcache.go:265] \"x\"", "E memcache.go] \"x\""),
    ] {
        assert_eq!(mask.lines(line), [want]);
    }
    let late = "I1217 07:00:00.123456   42 request.go:682] Waited for 1.2s due to client-side throttling, not priority and fairness";
    assert_eq!(mask.lines(&format!("{late}\nweb")), ["web"]);
}
