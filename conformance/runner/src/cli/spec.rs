//! `spec` and `export`: the specification and the vectors, which are part of the program.

use std::path::PathBuf;

use super::print;
use crate::exit_status::Conclusion;
use crate::spec::texts::{self, Text};

#[derive(Debug, clap::Args)]
pub(super) struct Spec {
    /// A requirement such as MGP1-FRM-004, a chapter number, or the name of a page [default: list
    /// the chapters and pages]
    text: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct Export {
    /// The directory to write to; files with the same names are replaced
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub(super) fn main(spec: &Spec) -> Result<Conclusion, String> {
    let Some(wanted) = &spec.text else {
        for Text { name, title, .. } in texts::all() {
            print(&format!("{name:<16}{title}\n"));
        }
        return Ok(Conclusion::PASSED);
    };

    // The id of a test case starts with the id of its requirement.
    let id = wanted.split('/').next().unwrap_or_default().to_uppercase();
    if let Some(section) = texts::section_with(&format!("- **{id}**")) {
        print(&format!("{}\n", section.trim_end()));
        return Ok(Conclusion::PASSED);
    }

    let text = texts::all().into_iter().find(|text| text.name == *wanted).ok_or_else(|| {
        format!(
            "`{wanted}` is not a requirement, a chapter or a page; see `mumbai-conformance spec` \
             and `mumbai-conformance list --requirements`"
        )
    })?;
    print(text.content);
    Ok(Conclusion::PASSED)
}

pub(super) fn export(export: &Export) -> Result<Conclusion, String> {
    let count = texts::export(&export.folder)?;
    print(&format!("wrote {count} files in {}\n", export.folder.display()));
    Ok(Conclusion::PASSED)
}
