//! Recognizes paths that were written for a shell.

/// The advice to append to a message about `path`, if a shell would have expanded a part of it.
pub fn shell_advice(path: &str) -> Option<&'static str> {
    let is_name =
        |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || "_{(".contains(c));
    let has_variable = path.split('$').skip(1).any(is_name);
    let has_home = path.split(['/', '\\']).any(|part| part.starts_with('~'));
    (has_variable || has_home).then_some("; `~` and `$` are not expanded, so write the full path")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_that_a_shell_would_expand_gets_advice() {
        for path in ["~/a", "/srv/~me/a", "$HOME/a", "/srv/${ID}"] {
            assert!(shell_advice(path).is_some(), "{path}");
        }
        assert_eq!(shell_advice("//host/c$/PROGRA~1"), None);
    }
}
