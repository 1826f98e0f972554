//! Translates the library's messages for users of the command line.

/// The options that the library's messages name, and the flags that set them.
const FLAGS: [(&str, &str); 8] = [
    ("`Config::address`", "--advertise"),
    ("`Config::cluster`", "--cluster"),
    ("`Config::keyring`", "--key-file"),
    ("`Config::node_id`", "--id"),
    ("`NodeBuilder::listen`", "--host"),
    ("`Parameters::max_entries`", "--max-entries"),
    ("`Parameters::max_members`", "--max-members"),
    ("`Parameters::max_packet_size`", "--max-packet-size"),
];

/// Replaces the names of library options with the names of their flags.
pub(super) fn translate(message: &str) -> String {
    let mut message = message.to_owned();
    if message.contains('`') {
        for (option, flag) in FLAGS {
            message = message.replace(option, flag);
        }
    }
    message
}
