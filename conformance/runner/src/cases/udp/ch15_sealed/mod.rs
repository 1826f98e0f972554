//! Chapter 15 (`SEA`): nodes with encryption keys.

mod datagrams;
pub(crate) mod key_files;
mod plaintext;
mod replays;
mod warnings;

use crate::cases::Case;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        key_files::key_rotation(),
        key_files::unusable_key_file(),
        key_files::missing_key_file(),
        warnings::warning_while_accepting_plain(),
        warnings::warning_while_sending_plain(),
        key_files::invalid_key_files(),
        key_files::key_file(),
        key_files::legacy(),
        key_files::plain_without_keys(),
        plaintext::plain(),
        datagrams::flood(),
        plaintext::forged_datagrams(),
        plaintext::message_types(),
        warnings::time_window(),
        warnings::lost_member(),
        replays::replayed_datagrams(),
        datagrams::changed_datagrams(),
        datagrams::unknown_key(),
        datagrams::one_header(),
        datagrams::invalid_frames(),
        replays::reflected_datagram(),
    ]
}
