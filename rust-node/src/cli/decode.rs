//! `decode`: explains datagrams.

use std::io::{self, BufRead, Write};

use serde_json::json;

use mumbai_gossip::wire::{self, DecodeOptions};

/// Prints one line of JSON for each line of hexadecimal digits (MGP1-ERR-005).
pub(super) fn run(input: impl BufRead, mut output: impl Write, legacy: bool) -> io::Result<()> {
    let accept = DecodeOptions { cluster: None, legacy };
    for (number, line) in input.split(b'\n').enumerate() {
        match hex::decode(line?.trim_ascii_end()) {
            Ok(datagram) => {
                writeln!(output, "{}", wire::outcome_json(&wire::decode(&datagram, accept)))?;
            }
            Err(why) => {
                let error = format!("line {} is not hexadecimal: {why}", number + 1);
                writeln!(output, "{}", json!({"error": error}))?;
            }
        }
    }
    output.flush()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_line_gets_one_answer() {
        let mut out = Vec::new();
        let legacy = false;
        super::run(&b"\nxyz\r\n7B\n20"[..], &mut out, legacy).unwrap();

        let out = String::from_utf8(out).unwrap();
        let lines: Vec<_> = out.lines().collect();
        assert_eq!(lines[0], r#"{"reason":"size.empty","verdict":"rejected"}"#);
        assert!(lines[1].contains("line 2 is not hexadecimal"), "{}", lines[1]);
        assert_eq!(lines[2], r#"{"reason":"json.syntax","verdict":"rejected"}"#);
        assert_eq!(lines[3], r#"{"reason":"frame.unknown","verdict":"rejected"}"#);
    }
}
