//! The model's state, checks and steps stay apart, so that each file can be read beside its
//! chapter.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use conformance::implementation::test_paths::in_checkout;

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
    let of_file = |(name, source): (&String, &String)| {
        let directory = name.rfind('/').map_or("", |slash| &name[..=slash]);
        let mut imported = BTreeSet::new();
        for statement in source.split("\nuse ").skip(1).filter_map(|it| it.split(';').next()) {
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
                let path = format!("{start}{}/", item.trim());
                imported.extend(
                    sources.keys().filter(|it| path.starts_with(&format!("{it}/"))).cloned(),
                );
            }
        }
        (name.clone(), imported)
    };
    sources.iter().map(of_file).collect()
}

#[test]
fn no_files_of_the_model_import_each_other_in_a_cycle() {
    let mut left = imports();
    assert!(
        left["checks/members"].is_superset(&["checks/leases", "ledger"].map(String::from).into())
    );
    while let Some(lowest) = left.iter().find(|(_, it)| it.iter().all(|it| !left.contains_key(it)))
    {
        let lowest = lowest.0.clone();
        left.remove(&lowest);
    }
    assert_none("files are in a cycle, or import from one", &Vec::from_iter(left.into_keys()));
}

#[test]
fn the_state_evaluates_no_check_and_a_check_changes_no_state() {
    let (sources, mut problems) = (sources(), Vec::new());
    for (file, imported) in imports() {
        let forbidden: &[&str] = match file.split_once('/') {
            Some(("state", _)) => &["ledger", "checks/", "steps/"],
            Some(("checks", _)) => &["steps/"],
            _ => &[],
        };
        let wrong = imported.iter().filter(|it| forbidden.iter().any(|name| it.starts_with(name)));
        problems.extend(wrong.map(|other| format!("{file} imports {other}")));
        if file.starts_with("checks/") && sources[&file].contains("&mut") {
            problems.push(format!("{file} has a mutable reference"));
        }
    }
    assert_none("files of the model have a second job", &problems);
}
