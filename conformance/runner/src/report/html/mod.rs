//! The report as one HTML page. It contains its data, style and script, and loads nothing else.
//!
//! An implementation's texts can be hostile. They are embedded as JSON with `<`, `>` and `&`
//! escaped, and the script inserts them only as text. The content security policy allows that one
//! script by its hash.

mod data;
mod pack;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use super::about::About;
use crate::cases::Case;
use crate::run::Results;

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("script.js");

/// Renders the page of a run. `cases` must include the test cases of the run.
pub fn page(results: &Results, about: &About, cases: &[Case]) -> String {
    let (data, packed) = data::of(results, about, cases);
    // A checkout can have CRLF line endings, but browsers hash a script with LF.
    let script = SCRIPT.replace("\r\n", "\n");
    let hash = format!("'sha256-{}'", STANDARD.encode(Sha256::digest(&script)));
    let data = script_safe(&data.to_string());

    // Marks are replaced in the template only, never in inserted text.
    let mut page = String::with_capacity(data.len() + packed.len() + 100_000);
    let mut parts = PAGE.split("{{");
    page.push_str(parts.next().unwrap_or_default());
    for part in parts {
        let Some((mark, rest)) = part.split_once("}}") else {
            page.push_str(part);
            continue;
        };
        page.push_str(match mark {
            "policy" => &hash,
            "style" => STYLE,
            "script" => &script,
            "data" => &data,
            "packed" => &packed,
            _ => "",
        });
        page.push_str(rest);
    }
    page
}

/// Escapes JSON for a `script` element.
fn script_safe(json: &str) -> String {
    json.replace('<', "\\u003c")
        .replace('>', "\\u003e")
        .replace('&', "\\u0026")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embedded_json_cannot_close_its_script_element() {
        let json = script_safe(&serde_json::json!("</script><!-- <script>\u{2028}&").to_string());
        assert!(!json.contains(['<', '>', '&', '\u{2028}']));
        let back: String = serde_json::from_str(&json).unwrap();
        assert_eq!(back, "</script><!-- <script>\u{2028}&");
    }

    #[test]
    fn the_script_inserts_text_only() {
        for way in
            ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "DOMParser"]
        {
            assert!(!SCRIPT.contains(way), "{way}");
        }
    }

    #[test]
    fn the_page_loads_nothing() {
        for way in ["http://", "https://", "url(", "@import", "src="] {
            let found = [PAGE, STYLE, SCRIPT]
                .iter()
                .any(|part| part.replace("http://www.w3.org/2000/svg", "").contains(way));
            assert!(!found, "{way}");
        }
    }
}
