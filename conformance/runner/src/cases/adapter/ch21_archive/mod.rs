//! Chapter 21: the archive.

mod clusters;
mod limits;

use crate::cases::Case;

pub(crate) fn cases() -> Vec<Case> {
    clusters::cases().into_iter().chain(limits::cases()).collect()
}
