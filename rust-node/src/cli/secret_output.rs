//! Prints encryption keys and tokens.

use std::io::{self, Write};

use crate::cli::terminal::report;

/// Prints a secret to `output`, which is standard output. If that is a new file, only its owner may
/// read it afterward. A file that already has contents keeps its mode, because a rotation appends
/// to a file that a service must still be able to read.
pub(crate) fn print_secret(mut output: impl Write, secret: &str) -> io::Result<()> {
    if let Err(why) = restrict_new_file() {
        // The file may belong to another user, or be on a file system without modes.
        report(&format!("cannot make the output file private: {why}; check who can read it"));
    }
    output.write_all(secret.as_bytes())?;
    output.flush()
}

#[cfg(unix)]
fn restrict_new_file() -> io::Result<()> {
    use std::fs::{File, Permissions};
    use std::os::fd::AsFd;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    const GROUP_AND_OTHERS: u32 = 0o077;

    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.len() == 0 && metadata.mode() & GROUP_AND_OTHERS != 0 {
        file.set_permissions(Permissions::from_mode(metadata.mode() & !GROUP_AND_OTHERS))?;
    }
    Ok(())
}

/// A file on Windows inherits the access rights of its directory.
#[cfg(not(unix))]
fn restrict_new_file() -> io::Result<()> {
    Ok(())
}
