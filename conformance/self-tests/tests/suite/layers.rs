//! The suite's modules form layers, so that each module can be understood without those above it.

use std::path::{Path, PathBuf};

use conformance_runner::implementation::test_paths::in_checkout;

use crate::assert_none;

/// The top-level modules of both crates, lowest first. A module may import only from the modules
/// before it.
const LAYERS: &[&str] = &[
    "exit_status",
    "files",
    "text",
    "warnings",
    "retry_policy",
    "spec",
    "trace",
    "verdict",
    "notation",
    "journal",
    "accepted_input",
    "checks",
    "adapter",
    "implementation",
    "virtual_time",
    "udp",
    "cluster",
    "sequences",
    "search",
    "cases",
    "run",
    "interop",
    "report",
    "cli",
];

/// The modules of `run`, lowest first.
const RUN_LAYERS: &[&str] = &[
    "invocation",
    "outcome",
    "triage",
    "case",
    "results",
    "progress",
    "schedule",
    "retry",
    "adapter",
    "udp",
    "plan",
    "runner",
];

pub fn rust_files(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}

/// Returns the first segment of each path that starts with `root`, including the paths in a group
/// such as `crate::{a, b::c}`. Comments do not count, because documentation may link to any layer.
fn names_below(root: &str, source: &str) -> Vec<String> {
    let lines = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = Vec::from_iter(lines).join("\n");

    let name = |path: &str| -> String {
        path.trim_start().chars().take_while(|it| it.is_alphanumeric() || *it == '_').collect()
    };

    let mut names = Vec::new();
    for rest in code.split(root).skip(1) {
        names.push(name(rest));

        // In a group, a further name starts after the opening brace and after each comma.
        let mut depth = 0;
        for (index, character) in rest.char_indices() {
            match character {
                '{' => depth += 1,
                '}' => depth -= 1,
                _ => {}
            }
            if depth <= 0 {
                break;
            }
            if depth == 1 && matches!(character, '{' | ',') {
                names.push(name(&rest[index + 1..]));
            }
        }
    }

    names.retain(|name| !name.is_empty());
    names
}

/// Describes each import in a source directory that violates the order of the layers. `root` is
/// the path of the directory's module.
fn upward_imports(directory: &str, root: &str, layers: &[&str]) -> Vec<String> {
    let sources = Path::new(&in_checkout("conformance")).join(directory);
    let mut problems = Vec::new();
    for file in rust_files(&sources) {
        let source = std::fs::read_to_string(&file).unwrap();
        let file = file.strip_prefix(&sources).unwrap();
        let module = file.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");

        if module == "lib" || module == "mod" {
            continue;
        }
        let Some(layer) = layers.iter().position(|layer| *layer == module) else {
            problems.push(format!("{}: add `{module}` to the layers", file.display()));
            continue;
        };

        // A file can also reach the root through `super`.
        let depth = file.iter().count() - usize::from(file.ends_with("mod.rs"));
        for root in [root.to_owned(), "super::".repeat(depth)] {
            let mut names = names_below(&root, &source);
            names.retain(|name| layers[layer + 1..].contains(&name.as_str()));
            problems.extend(names.iter().map(|name| format!("{} uses {name}", file.display())));
        }
    }
    problems
}

#[test]
fn a_module_imports_only_from_lower_layers() {
    let problems = [
        upward_imports("driver/src", "crate::", LAYERS),
        upward_imports("runner/src", "crate::", LAYERS),
        upward_imports("runner/src/run", "crate::run::", RUN_LAYERS),
    ]
    .concat();
    assert_none("imports violate the order of the layers", &problems);
}

#[test]
fn plain_grouped_and_inline_paths_count_as_imports_but_comments_do_not() {
    let source = "//! See [`crate::cli`].\n\
                  use crate::run::{Outcome, details};\n\
                  use crate::{\n    udp::{Node, peer},\n    report,\n};\n\
                  fn f() { crate::audit::g(a, b) }";
    assert_eq!(names_below("crate::", source), ["run", "udp", "report", "audit"]);
}
