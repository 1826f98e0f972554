//! `init`: writes an implementation file with comments.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::PathBuf;

use super::implementations::name_of;
use super::print;
use crate::exit_status::Conclusion;
use crate::implementation::command::quote;
use crate::implementation::template;
use crate::spec::texts::create_parent;

pub(super) const DEFAULT_FILE: &str = "my-node.toml";

#[derive(Debug, clap::Args)]
pub(super) struct Init {
    /// The file to create, which must not exist yet
    #[arg(default_value = DEFAULT_FILE)]
    file: PathBuf,
}

pub(super) fn main(init: &Init) -> Result<Conclusion, String> {
    let shown = init.file.display().to_string();
    let name = name_of(&init.file).unwrap_or_else(|| "my-node".to_owned());
    let written = create_parent(&init.file)
        .and_then(|()| OpenOptions::new().write(true).create_new(true).open(&init.file))
        .and_then(|mut file| file.write_all(template(&name).as_bytes()));
    match written {
        Ok(()) => {
            print(&format!(
                "wrote {shown}; edit `wire`, then: mumbai-conformance smoke --impl {}\n",
                quote(&shown)
            ));
            Ok(Conclusion::PASSED)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists && init.file.exists() => {
            Err(format!("{shown} already exists; choose another name"))
        }
        Err(error) => Err(format!("cannot write {shown}: {error}")),
    }
}
