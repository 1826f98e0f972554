//! The model's state, checks and steps stay apart, so that each file can be read beside its
//! chapter.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use conformance_runner::implementation::test_paths::in_checkout;

use crate::assert_none;
use crate::layers::rust_files;

/// Returns the source of each file by its path below `model`, such as `state/members`.
fn sources() -> BTreeMap<String, String> {
    let root = Path::new(&in_checkout("conformance")).join("oracle/src/model");
    let read = |file: &Path| {
        let name = file.strip_prefix(&root).unwrap().with_extension("");
        (name.to_str().unwrap().replace('\\', "/"), std::fs::read_to_string(file).unwrap())
    };
    rust_files(&root).iter().map(|file| read(file)).collect()
}

/// Returns the files of the model that each file imports from.
fn imports() -> BTreeMap<String, BTreeSet<String>> {
    let sources = sources();
    let mut imports = BTreeMap::new();
    for (name, source) in &sources {
        let mut imported = BTreeSet::new();
        for path in imported_paths(name, source) {
            let files = sources.keys().filter(|file| path.starts_with(&format!("{file}/")));
            imported.extend(files.cloned());
        }
        imports.insert(name.clone(), imported);
    }
    imports
}

/// Returns the items of the model that a file imports, as paths such as `state/members/Member/`.
fn imported_paths(name: &str, source: &str) -> Vec<String> {
    let directory = name.rfind('/').map_or("", |slash| &name[..=slash]);
    let statements = source.split("\nuse ").skip(1).filter_map(|rest| rest.split(';').next());

    let mut paths = Vec::new();
    for statement in statements {
        let path = match statement.split_once("::") {
            Some(("crate", rest)) if rest.starts_with("model::") => {
                rest["model::".len()..].to_owned()
            }
            Some(("super" | "self", rest)) => format!("{directory}{rest}"),
            _ => continue,
        };

        let path = path.replace("::", "/");
        let (start, group) = path.split_once('{').unwrap_or((&path, ""));
        for item in group.trim_end_matches('}').split(',') {
            paths.push(format!("{start}{}/", item.trim()));
        }
    }
    paths
}

/// Returns one of these files that imports from none of them.
fn file_without_imports(imports: &BTreeMap<String, BTreeSet<String>>) -> Option<String> {
    let is_outside = |file: &String| !imports.contains_key(file);
    let (file, _) = imports.iter().find(|(_, imported)| imported.iter().all(is_outside))?;
    Some(file.clone())
}

#[test]
fn no_files_of_the_model_import_each_other_in_a_cycle() {
    let mut left = imports();
    // The test would pass for the wrong reason if it found no imports.
    assert!(left["checks/members"].contains("checks/leases"));
    assert!(left["checks/members"].contains("ledger"));

    while let Some(file) = file_without_imports(&left) {
        left.remove(&file);
    }
    assert_none("files are in a cycle, or import from one", &Vec::from_iter(left.into_keys()));
}

#[test]
fn the_state_evaluates_no_check_and_a_check_changes_no_state() {
    let sources = sources();
    let mut problems = Vec::new();
    for (file, imported) in imports() {
        let forbidden: &[&str] = match file.split_once('/') {
            Some(("state", _)) => &["ledger", "checks/", "steps/"],
            Some(("checks", _)) => &["steps/"],
            _ => &[],
        };
        let wrong =
            imported.iter().filter(|other| forbidden.iter().any(|name| other.starts_with(name)));
        problems.extend(wrong.map(|other| format!("{file} imports {other}")));

        if file.starts_with("checks/") && sources[&file].contains("&mut") {
            problems.push(format!("{file} has a mutable reference"));
        }
    }
    assert_none("files of the model have a second job", &problems);
}
