//! The headers of `--check-header`.

use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue};

use crate::agent::commands::problem::Problem;

/// The most headers of one flag, and their size in bytes. Common servers accept no more.
const MAX_HEADERS: usize = 100;
const MAX_SIZE: usize = 64 << 10;

type Header = (HeaderName, HeaderValue);

/// The headers of one flag.
#[derive(Debug, Clone)]
pub(super) struct HeaderFlag {
    /// The file to read again. A pipe can be read only once, so it does not count.
    file: Option<String>,
    headers: Vec<Header>,
}

impl HeaderFlag {
    /// Parses `Name: value`, or `@FILE` with one header on each line.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let Some(path) = text.strip_prefix('@') else {
            return Ok(Self { file: None, headers: required(parse_lines(text, |_| true)?)? });
        };

        let headers = parse_file(&crate::cli::text::read(path)?).and_then(required);
        let headers = headers.map_err(|error| format!("{path}: {error}"))?;
        Ok(Self {
            file: crate::cli::text::is_regular_file(path)?.then(|| path.to_owned()),
            headers,
        })
    }

    fn reload(&mut self) -> Result<(), String> {
        let Some(path) = &self.file else { return Ok(()) };
        let text = crate::cli::text::read(path)?;
        // An empty file is probably being rewritten.
        if !text.trim().is_empty() {
            self.headers = parse_file(&text).map_err(|error| format!("{path}: {error}"))?;
        }
        Ok(())
    }
}

/// Without its credentials, a check would fail for a reason that nobody sees.
fn required(headers: Vec<Header>) -> Result<Vec<Header>, String> {
    if headers.is_empty() {
        return Err("there is no header; write each header as `Name: value`".to_owned());
    }
    Ok(headers)
}

/// `#` may begin the name of a header, but in a file it is far more likely to begin a comment.
fn parse_file(text: &str) -> Result<Vec<Header>, String> {
    parse_lines(text, |line| !line.starts_with('#'))
}

fn parse_lines(text: &str, is_header: fn(&str) -> bool) -> Result<Vec<Header>, String> {
    let mut headers = Vec::new();
    let mut size = 0;
    // A carriage return alone ends a line too, so that a comment cannot swallow the headers.
    let lines = text.lines().flat_map(|line| line.split('\r'));

    for (number, line) in (1..).zip(lines.map(str::trim)) {
        if line.is_empty() || !is_header(line) {
            continue;
        }
        let Some(header) = parse_header(line) else {
            return Err(format!("line {number}: write each header as `Name: value`"));
        };
        headers.push(header);

        size += line.len();
        if headers.len() > MAX_HEADERS || size > MAX_SIZE {
            return Err(format!(
                "line {number}: there are more than {MAX_HEADERS} headers or {} KiB; check the path",
                MAX_SIZE >> 10
            ));
        }
    }
    Ok(headers)
}

fn parse_header(line: &str) -> Option<Header> {
    let (name, value) = line.split_once(':')?;
    let name = name.parse().ok()?;
    let value = HeaderValue::from_bytes(value.trim().as_bytes()).ok()?;
    Some((name, value))
}

/// The headers of all flags.
pub(super) struct Headers(Vec<(HeaderFlag, Problem)>);

impl Headers {
    pub(super) fn new(flags: &[HeaderFlag]) -> Self {
        Self(flags.iter().map(|flag| (flag.clone(), Problem::default())).collect())
    }

    /// Reads the files again, and returns the headers for the next check. A file that is missing,
    /// empty or invalid keeps its previous headers. Headers with the same name are all sent, except
    /// that only the last `Host` and the last `Authorization` count.
    pub(super) fn current(&mut self) -> HeaderMap {
        let mut all = HeaderMap::new();
        for (flag, problem) in &mut self.0 {
            match flag.reload() {
                Ok(()) => problem.clear(),
                Err(error) => problem.report(format!("{error}; keeping the previous headers")),
            }

            for (name, value) in flag.headers.iter().cloned() {
                // Servers reject a request that repeats one of these two headers.
                if name == HOST || name == AUTHORIZATION {
                    all.insert(name, value);
                } else {
                    all.append(name, value);
                }
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn headers(flags: &[&str]) -> Headers {
        let flags: Vec<_> = flags.iter().map(|flag| HeaderFlag::parse(flag).unwrap()).collect();
        Headers::new(&flags)
    }

    fn values(headers: &mut Headers, name: &str) -> String {
        headers.current().get_all(name).iter().map(|value| value.to_str().unwrap()).collect()
    }

    #[test]
    fn a_repeated_header_is_sent_each_time_unless_a_request_may_have_only_one() {
        let mut headers = headers(&["X-Role: a", "Host: a", "x-role: b", "Host: b"]);
        assert_eq!(values(&mut headers, "x-role"), "ab");
        assert_eq!(values(&mut headers, "host"), "b");
    }

    #[test]
    fn a_file_may_have_comments_and_indentation_and_an_error_names_its_line() {
        let parsed = parse_file("#Authorization: old\n # why\r  X-Site: Zürich\n").unwrap();
        assert_eq!(parsed.len(), 1);
        assert_eq!(parsed[0].1.as_bytes(), "Zürich".as_bytes());

        assert!(parse_file("# why\n\nX-Site").unwrap_err().starts_with("line 3: "));
    }

    #[test]
    fn a_file_without_a_header_or_with_too_much_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().display();
        for (contents, said) in [
            (String::new(), "there is no header"),
            ("# X-Token: t\n".to_owned(), "there is no header"),
            ("X-Token: t\n".repeat(101), "line 101: there are more than"),
            (format!("X-Token: {}", "t".repeat(70_000)), "line 1: there are more than"),
            ("X\0:\0t\0".to_owned(), "it has NUL bytes, as in UTF-16"),
        ] {
            fs::write(&file, contents).unwrap();
            let error = HeaderFlag::parse(&format!("@{path}")).unwrap_err();
            assert!(error.contains(&format!("{path}: {said}")), "{error}");
        }
    }

    #[test]
    fn a_file_is_read_again_and_its_last_valid_contents_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("headers");
        fs::write(&path, "X-Token: old").unwrap();
        let mut headers = headers(&[&format!("@{}", path.display())]);
        assert_eq!(values(&mut headers, "x-token"), "old");

        for contents in ["X-Token: new", "", "X-Tok"] {
            fs::write(&path, contents).unwrap();
            assert_eq!(values(&mut headers, "x-token"), "new");
        }

        fs::remove_file(&path).unwrap();
        assert_eq!(values(&mut headers, "x-token"), "new");

        fs::write(&path, "#X-Token: new").unwrap();
        assert_eq!(values(&mut headers, "x-token"), "");
    }
}
