//! Explains why a command cannot start.
//!
//! The operating system reports "no such file" both for a missing program and for a missing
//! interpreter, and "permission denied" both for a directory and for a file mode. This module looks
//! at the files to find the real cause.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The number of bytes to read from a program. Kernels read fewer to find the interpreter.
const HEAD_BYTES: u64 = 512;

/// A program as a command names it, and the places in which the system looks for it.
pub(super) struct Program<'a> {
    /// The first word of the command.
    pub name: &'a str,
    /// The working directory of the command.
    pub directory: PathBuf,
    /// The directories in the command's `PATH`.
    pub search_path: Vec<PathBuf>,
}

impl Program<'_> {
    /// Returns the cause of a failure to start the program, and what to do about it.
    pub(super) fn explain(&self, error: &io::Error) -> String {
        let name = self.name;
        let directory = self.directory.display();
        if !self.directory.is_dir() {
            return format!("the working directory {directory} does not exist; create it");
        }

        let Some(file) = self.file() else { return self.explain_missing(error) };
        if file.is_dir() {
            return format!("`{name}` is a directory; name the executable file");
        }
        if error.kind() == io::ErrorKind::PermissionDenied && !is_executable(&file) {
            return format!(
                "`{name}` is not executable; run `chmod +x` on it, or put its interpreter first"
            );
        }
        if let Some(cause) = self.script_problem() {
            return cause;
        }
        self.explain_executable(error, &head(&file))
    }

    /// Explains why a file that exists and looks executable does not start. `head` is its
    /// beginning.
    fn explain_executable(&self, error: &io::Error, head: &[u8]) -> String {
        let name = self.name;
        let directory = self.directory.display();
        match (error.kind(), interpreter_line(head).as_deref().and_then(first_word)) {
            (io::ErrorKind::NotFound, Some(interpreter)) => format!(
                "the interpreter {interpreter} in the first line of `{name}` does not exist; \
                 install it, or correct that line"
            ),
            (io::ErrorKind::NotFound, None) => format!(
                "`{name}` exists, but its dynamic loader does not; build it for this system"
            ),
            (io::ErrorKind::PermissionDenied, Some(interpreter))
                if !is_executable(Path::new(interpreter)) =>
            {
                format!(
                    "the interpreter {interpreter} in the first line of `{name}` is not an \
                     executable file; correct that line"
                )
            }
            (io::ErrorKind::PermissionDenied, _) => format!(
                "this user may not execute `{name}`; check its owner, and whether its file system \
                 is mounted with noexec"
            ),
            (io::ErrorKind::ExecutableFileBusy, _) => {
                format!("`{name}` is still being written; wait for its build to finish")
            }
            (_, None) if head.contains(&0) => format!(
                "`{name}` is not an executable for this system; build it for {} {}, or put its \
                 runtime first, as in `java -jar`",
                std::env::consts::OS,
                std::env::consts::ARCH
            ),
            (_, None) => format!(
                "`{name}` has no `#!` line; add one, or put its interpreter first in the command"
            ),
            (_, Some(_)) => format!("run the command in a terminal in {directory}"),
        }
    }

    /// Returns a defect that certainly keeps the program from running as a script.
    ///
    /// With `#!/usr/bin/env`, the process does start, but then exits with a misleading message.
    pub(super) fn script_problem(&self) -> Option<String> {
        if !cfg!(unix) {
            return None;
        }

        let name = self.name;
        let head = head(&self.file()?);
        if head.starts_with(b"\xef\xbb\xbf#!") {
            return Some(format!(
                "`{name}` has a byte-order mark before `#!`; save it as UTF-8 without the mark"
            ));
        }

        let line = interpreter_line(&head)?;
        let words: Vec<&str> = line.split([' ', '\t']).filter(|word| !word.is_empty()).collect();
        let interpreter = match words[..] {
            [interpreter] | ["/usr/bin/env" | "/bin/env", interpreter] => interpreter,
            _ => return None,
        };
        interpreter.ends_with('\r').then(|| crlf_advice(name))
    }

    fn explain_missing(&self, error: &io::Error) -> String {
        let name = self.name;
        let directory = self.directory.display();
        if name.contains(" -") {
            "the whole command is one word; remove the quotes around it".to_owned()
        } else if name.split_once('=').is_some_and(|(variable, _)| !variable.contains('/')) {
            format!("the suite uses no shell; to set a variable, write `env {name} …`")
        } else if name.starts_with(['~', '$']) {
            "the suite uses no shell, so it expands neither `~` nor variables; write the full path"
                .to_owned()
        } else if error.kind() == io::ErrorKind::PermissionDenied {
            format!("this user may not enter a directory on the way to `{name}`; check its mode")
        } else if self.is_path() {
            format!("{name} does not exist in {directory}; build it, or change the directory")
        } else if self.directory.join(name).is_file() {
            format!("`{name}` is not in PATH; to run the file in {directory}, write `./{name}`")
        } else {
            format!(
                "`{name}` is not in PATH; install it, or write its path. The suite uses no shell, \
                 so aliases, `cd` and `&&` do not work"
            )
        }
    }

    fn is_path(&self) -> bool {
        self.name.contains(std::path::is_separator)
    }

    /// Returns the file that the system tries to execute, if that file exists.
    fn file(&self) -> Option<PathBuf> {
        if self.is_path() {
            return Some(self.directory.join(self.name)).filter(|file| file.exists());
        }

        let candidates = self.search_path.iter().map(|entry| self.directory.join(entry));
        let existing: Vec<PathBuf> =
            candidates.map(|entry| entry.join(self.name)).filter(|file| file.exists()).collect();
        existing.iter().find(|file| is_executable(file)).or(existing.first()).cloned()
    }
}

/// Returns advice if one of `words` names a shell script with CRLF line endings. A shell passes the
/// carriage return on as part of the last argument of each line.
pub(super) fn shell_script_with_crlf(words: &[String], directory: &Path) -> Option<String> {
    let has_crlf = |word: &&String| {
        let head = head(&directory.join(word));
        let names_shell = |line: String| line.split_whitespace().any(|word| word.ends_with("sh"));
        let is_shell_script = Path::new(word).extension().is_some_and(|ending| ending == "sh")
            || interpreter_line(&head).is_some_and(names_shell);
        is_shell_script && head.windows(2).any(|pair| pair == b"\r\n")
    };
    words.iter().take(3).find(has_crlf).map(|script| crlf_advice(script))
}

fn crlf_advice(script: &str) -> String {
    format!("`{script}` has Windows (CRLF) line endings; convert them to LF, as `dos2unix` does")
}

/// Returns the first bytes of a regular file, or nothing if it cannot be read.
fn head(file: &Path) -> Vec<u8> {
    let mut head = Vec::new();
    if file.is_file() {
        let _ = File::open(file).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
    }
    head
}

/// Returns the text after `#!`, including a carriage return at its end.
fn interpreter_line(head: &[u8]) -> Option<String> {
    let line = head.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    Some(String::from_utf8_lossy(line).into_owned())
}

fn first_word(line: &str) -> Option<&str> {
    line.split_whitespace().next()
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|metadata| {
        #[cfg(unix)]
        if std::os::unix::fs::PermissionsExt::mode(&metadata.permissions()) & 0o111 == 0 {
            return false;
        }
        metadata.is_file()
    })
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use io::ErrorKind::{NotFound, Other, PermissionDenied};

    fn directory_with_node(contents: &[u8], mode: u32) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node");
        std::fs::write(&file, contents).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        directory
    }

    fn explain(name: &str, directory: &Path, error: io::ErrorKind) -> String {
        let search_path = vec![directory.join("bin")];
        Program { name, directory: directory.to_owned(), search_path }.explain(&error.into())
    }

    #[test]
    fn a_file_that_exists_is_never_called_missing() {
        for (contents, mode, error, cause) in [
            (&b"#!/bin/sh\r\n"[..], 0o755, NotFound, "CRLF"),
            (b"#!/usr/bin/env python3\r\n", 0o755, NotFound, "CRLF"),
            (b"#!/no/such/python -u\n", 0o755, NotFound, "interpreter /no/such/python"),
            (b"#!/usr\n", 0o755, PermissionDenied, "interpreter /usr"),
            (b"\xef\xbb\xbf#!/bin/sh\n", 0o755, Other, "byte-order mark"),
            (b"#!/bin/sh\n", 0o644, PermissionDenied, "chmod +x"),
            (b"#!/bin/sh\n", 0o755, PermissionDenied, "noexec"),
            (b"echo hello\n", 0o755, Other, "no `#!` line"),
            (b"\x7fELF\0", 0o755, NotFound, "dynamic loader"),
            (b"MZ\0", 0o755, Other, "not an executable for this system"),
        ] {
            let directory = directory_with_node(contents, mode);
            let explanation = explain("./node", directory.path(), error);
            assert!(explanation.contains(cause), "{cause}: {explanation}");
        }
    }

    #[test]
    fn a_name_that_is_not_a_program_gets_its_own_advice() {
        let directory = directory_with_node(b"#!/bin/sh\n", 0o755);
        std::fs::create_dir(directory.path().join("bin")).unwrap();
        for (name, error, cause) in [
            ("./bin", PermissionDenied, "is a directory"),
            ("./other", NotFound, "does not exist in"),
            ("node", NotFound, "write `./node`"),
            ("LOG=debug", NotFound, "env LOG=debug"),
            ("~/node", NotFound, "full path"),
            ("./node --id a", NotFound, "remove the quotes"),
        ] {
            let explanation = explain(name, directory.path(), error);
            assert!(explanation.contains(cause), "{name}: {explanation}");
        }

        let explanation = explain("sh", &directory.path().join("gone"), NotFound);
        assert!(explanation.contains("working directory"), "{explanation}");
    }

    #[test]
    fn crlf_is_found_in_a_shell_script_that_is_an_argument() {
        let words = ["sh".to_owned(), "node".to_owned()];
        let advice = |contents: &[u8]| {
            shell_script_with_crlf(&words, directory_with_node(contents, 0o644).path())
        };
        assert!(advice(b"#!/bin/sh\r\nexec node\r\n").is_some());
        assert_eq!(advice(b"#!/bin/sh\nexec node\n"), None);
        assert_eq!(advice(b"#!/usr/bin/python3\r\n"), None);
    }
}
