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
        // A caller may wait for this result before it writes the next line.
        output.flush()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, BufWriter, ErrorKind, Read};

    /// An input that has no further line yet.
    struct Pending;

    impl Read for Pending {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            Err(ErrorKind::WouldBlock.into())
        }
    }

    #[test]
    fn every_line_gets_one_answer_before_the_next_line_is_read() {
        let input = BufReader::new(b"\nxyz\r\n7B\n20\n".chain(Pending));
        let mut output = BufWriter::new(Vec::new());
        let legacy = false;
        super::run(input, &mut output, legacy).unwrap_err();

        let out = String::from_utf8(output.get_ref().clone()).unwrap();
        let lines: Vec<_> = out.lines().collect();
        assert_eq!(lines[0], r#"{"reason":"size.empty","verdict":"rejected"}"#);
        assert!(lines[1].contains("line 2 is not hexadecimal"), "{}", lines[1]);
        assert_eq!(lines[2], r#"{"reason":"json.syntax","verdict":"rejected"}"#);
        assert_eq!(lines[3], r#"{"reason":"frame.unknown","verdict":"rejected"}"#);
    }
}
