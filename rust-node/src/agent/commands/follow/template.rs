//! The Jinja template, and the checks that keep a mistake or a hostile entry out of the file.
//!
//! A template fails if it computes with, or prints, a value that does not exist, and if it prints
//! special characters from the cluster. The services on which it fails are skipped.

use std::collections::BTreeSet;
use std::mem;
use std::path::Path;
use std::sync::Arc;

use minijinja::{ErrorKind, Value, context};

use super::blame::{Failure, Outcome, at_key, render_or_skip};
use super::injection::trusted;
use super::item::Item;
use super::jinja::Program;
use super::variables::{ATTRIBUTES, Reader, Trace};
use crate::cli::terminal::report;

const VARIABLES: [&str; 3] = ["addresses", "entries", "prefix"];

pub(super) struct Template {
    program: Program,
    path: String,
    prefix: String,
    /// The warnings of the last rendering, which are not repeated.
    warnings: BTreeSet<String>,
}

#[derive(Debug)]
pub(super) struct Rendering {
    pub(super) text: String,
    /// The number of services that are missing from the text.
    pub(super) skipped: usize,
    warnings: BTreeSet<String>,
}

impl Template {
    pub(super) fn load(path: &Path, prefix: &str, allows_raw_text: bool) -> Result<Self, String> {
        let path = path.display().to_string();
        let source = crate::cli::text::read(&path)?;
        Self::new(path.clone(), source, prefix, allows_raw_text)
            .map_err(|error| format!("{path}: {error}"))
    }

    pub(super) fn new(
        path: String,
        source: String,
        prefix: &str,
        allows_raw_text: bool,
    ) -> Result<Self, String> {
        let program =
            Program::compile(source, allows_raw_text).map_err(|error| error.to_string())?;
        let prefix = prefix.to_owned();
        let template = Self { program, path, prefix, warnings: BTreeSet::new() };
        template.check()?;
        Ok(template)
    }

    /// Finds the mistakes that can be found without real entries.
    fn check(&self) -> Result<(), String> {
        let variables = self.program.free_variables().map_err(|error| error.to_string())?;
        if let Some(name) = variables.iter().find(|name| !VARIABLES.contains(&name.as_str())) {
            return Err(format!("`{name}` is not a variable; use {}", VARIABLES.join(", ")));
        }

        // `addresses[0]` and `100 / addresses | length` work as soon as there is a service.
        if let Err(Failure { message, kind, .. }) = self.run(&[], &addresses(&[]), None)
            && !matches!(kind, ErrorKind::UndefinedError | ErrorKind::InvalidOperation)
        {
            return Err(format!("with no entries: {message}"));
        }

        // Real values may have another shape, so other errors of this sample mean nothing.
        let value = serde_json::json!({"address": "192.0.2.1:80"});
        let sample = [Item::new(format!("{}sample", self.prefix), value)];
        let (Ok((_, trace)) | Err(Failure { trace, .. })) =
            self.run(&sample, &addresses(&sample), None);
        check_attributes(&trace)
    }

    /// An empty template is probably a file that is still being written.
    pub(super) fn check_not_empty(&self) -> Result<(), String> {
        if self.program.is_empty() {
            return Err(format!("{}: the template is empty", self.path));
        }
        Ok(())
    }

    /// Renders the file, and reports each new warning.
    pub(super) fn render(&mut self, items: &[Arc<Item>]) -> Result<Rendering, String> {
        let rendering =
            self.try_render(items).map_err(|error| format!("{}: {error}", self.path))?;
        for warning in rendering.warnings.difference(&self.warnings) {
            report(&format!("{}: {warning}", self.path));
        }
        self.warnings.clone_from(&rendering.warnings);
        Ok(rendering)
    }

    /// Renders the file, without reporting anything.
    pub(super) fn try_render(&self, items: &[Arc<Item>]) -> Result<Rendering, String> {
        // These include the skipped services, because an address is always safe.
        let addresses = addresses(items);
        let (text, trace, skips) =
            render_or_skip(items, &|entries, raw| self.run(entries, &addresses, raw))?;

        let mut warnings = BTreeSet::from_iter(unknown_names(&trace, items));
        for (key, message) in &skips {
            warnings.insert(at_key(key, message) + "; skipping that service");
        }
        Ok(Rendering { text, skipped: skips.len(), warnings })
    }

    /// Renders all of these entries, or fails. The entry `raw` is read as if through that filter.
    fn run(&self, entries: &[Arc<Item>], addresses: &Value, raw: Option<&Item>) -> Outcome {
        let reader = Reader::default();
        let entry = |item: &Arc<Item>| {
            let entry = reader.entry(item, self.prefix.len());
            if raw.is_some_and(|raw| raw.key == item.key) { trusted(entry) } else { entry }
        };
        let text = self.program.run(context! {
            prefix => trusted(self.prefix.as_str().into()),
            entries => entries.iter().map(entry).collect::<Value>(),
            addresses => addresses.clone(),
        });

        let trace = mem::take(&mut *reader.trace());
        let (message, kind, place) = match (check_attributes(&trace), text) {
            (Ok(()), Ok(text)) => return Ok((text, trace)),
            (Ok(()), Err(error)) => (error.to_string(), error.kind(), error.range()),
            (Err(typo), _) => (typo, ErrorKind::UndefinedError, None),
        };
        Err(Failure { message, kind, place, trace })
    }
}

/// The variable `addresses`.
fn addresses(items: &[Arc<Item>]) -> Value {
    let addresses: BTreeSet<_> = items.iter().filter_map(|item| item.address.as_deref()).collect();
    trusted(addresses.into_iter().collect())
}

/// Fails for a name that is one typo away from an attribute, because a test such as
/// `if entry.adress` would silently produce a file without servers.
fn check_attributes(trace: &Trace) -> Result<(), String> {
    let is_typo =
        |name: &&String| ATTRIBUTES.iter().any(|known| strsim::osa_distance(name, known) == 1);
    match trace.attributes.iter().find(is_typo) {
        Some(name) => Err(unknown_attribute(name)),
        None => Ok(()),
    }
}

/// The warnings about the attributes and fields that the template has tested, but no entry has.
fn unknown_names(trace: &Trace, items: &[Arc<Item>]) -> Vec<String> {
    let attribute = |name: &String| format!("{}, or `value.{name}`", unknown_attribute(name));
    let is_unknown = |field: &&String| items.iter().all(|item| item.value.get(field).is_none());
    let fields = trace.fields.iter().filter(is_unknown);
    let fields = fields.map(|field| format!("no entry's value has the field `{field}`"));
    trace.attributes.iter().map(attribute).chain(fields).collect()
}

fn unknown_attribute(name: &str) -> String {
    format!("`{name}` is not an attribute of an entry; use {}", ATTRIBUTES.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value as Json, json};

    fn compile(source: &str) -> Result<Template, String> {
        let allows_raw_text = false;
        Template::new("t".into(), source.into(), "api/", allows_raw_text)
    }

    /// A template that prints `body` in brackets for each entry.
    fn template(body: &str) -> Result<Template, String> {
        compile(&format!("{{% for entry in entries %}}[{body}]{{% endfor %}}"))
    }

    fn item(name: &str, value: Json) -> Arc<Item> {
        Item::new(format!("api/{name}"), value)
    }

    /// A harmless service followed by this entry.
    fn after_a_service(name: &str, value: Json) -> [Arc<Item>; 2] {
        [item("a", json!({"address": "a:1", "zone": "x"})), item(name, value)]
    }

    /// The output for a harmless service followed by this entry, and the number of warnings.
    fn render(body: &str, name: &str, value: Json) -> (String, usize) {
        let rendering = template(body).unwrap().try_render(&after_a_service(name, value)).unwrap();
        (rendering.text, rendering.warnings.len())
    }

    /// The output for one setting.
    fn setting(body: &str, value: Json) -> Result<String, String> {
        Ok(template(body).unwrap().try_render(&[item("s", value)])?.text)
    }

    #[test]
    fn a_service_whose_key_has_a_special_character_is_skipped() {
        for name in ["b\n    deny", "b\r", "b;", "b}", "b#", "b c", "b,c", "$b", "b'", "b\u{fffd}"]
        {
            for (body, expected) in [
                ("{{ entry.name }}", "[a]"),
                ("{{ entry.key | upper }}", "[API/A]"),
                ("{{ entry.name[-9:] | safe }}", "[a]"),
                ("{{ 'x ' ~ entry.name }}", "[x a]"),
            ] {
                assert_eq!(render(body, name, json!("b:1")), (expected.into(), 1), "{name:?}");
            }
        }
    }

    #[test]
    fn a_service_whose_field_has_a_special_character_or_brackets_is_skipped() {
        for zone in [json!("1 backup"), json!("y;\ndeny all"), json!({}), json!([1, 2])] {
            for body in ["{{ entry.value.zone }}", "{{ '' ~ entry.value.zone }}"] {
                let value = json!({"address": "b:1", "zone": zone});
                assert_eq!(render(body, "b", value), ("[x]".into(), 1), "{zone}");
            }
        }
    }

    #[test]
    fn special_characters_are_found_wherever_the_template_prints_them() {
        let value = json!({"a b": 1, "list": [{"deep": "x;"}], "zone": "us east", "x": ";"});
        for body in [
            "{% for name in entry.value %}{{ name }}{% endfor %}",
            "{{ entry.value.list | map(attribute='deep') | join }}",
            "{% if entry.value.zone == 'us east' %}{{ entry.value.x }}{% endif %}",
            "{% macro line(x) %}{{ x }};{% endmacro %}{{ line(entry.value.x) }}",
            "{{ entry.value.x | tojson }}{{ entry.value.zone | raw }}{{ entry.value.x }}",
            "{{ entry.value.x }}{{ ';' if entry.value.zone != 'us east' }}",
            "{{ entry.value.zone }}{{ ' backup' if ' ' not in entry.value.zone }}",
            "{{ entry.value.zone if entry.value.zone == 'us east' }}",
        ] {
            let error = setting(body, value.clone()).unwrap_err();
            assert!(error.contains(r#"at the key "api/s": "#), "{error}");
            assert!(error.contains("text from the cluster"), "{error}");
            assert_eq!(crate::cli::secrets::hide(&error), error);
        }
    }

    #[test]
    fn addresses_and_harmless_text_need_no_filter() {
        for text in ["[::1]:80", "https://me@host/a_b-c+d.e", "Zürich", "दिल्ली", ""] {
            assert_eq!(setting("{{ entry.value }}", json!(text)), Ok(format!("[{text}]")));
        }
    }

    #[test]
    fn any_text_can_be_filtered_tested_or_left_unprinted() {
        for (body, expected) in [
            ("{{ entry.value | tojson }}", r#"["a b;\n"]"#),
            ("{{ entry.value | slug }}", "[a-b--]"),
            ("{{ entry.value | raw }}", "[a b;\n]"),
            ("{{ entry.value | trim | replace(' ', '_') | replace(';', '') }}", "[a_b]"),
            ("{% if 'a b' in entry.value %}x y;{% endif %}", "[x y;]"),
            (r"{{ ' backup' if entry.value == 'a b;\n' }}", "[ backup]"),
            (r"{{ ' backup' if entry.value in ['a b;\n', 'c'] }}", "[ backup]"),
            ("{{ [entry.value | length, 1] | join('; ') }}", "[5; 1]"),
        ] {
            assert_eq!(setting(body, json!("a b;\n")).as_deref(), Ok(expected), "{body}");
        }
    }

    #[test]
    fn the_user_can_allow_any_text() {
        let allows_raw_text = true;
        let source = "{{ entries[0].value }}".into();
        let template = Template::new("t".into(), source, "", allows_raw_text).unwrap();
        assert_eq!(template.try_render(&[item("s", json!("x;\ny"))]).unwrap().text, "x;\ny");
    }

    #[test]
    fn a_service_that_lacks_a_printed_field_is_skipped() {
        for body in [
            "{{ entry.value.zone }}",
            "{{ entry.value.zone | lower }}",
            "{{ entry.value.zone | slug }}",
            "{{ entry.value.zone | raw }}",
            "{{ entry.value.zone[:2] }}",
            "{{ '' ~ entry.value.zone }}",
            "{{ '' + entry.value.zone }}",
            "{{ '%s' | format(entry.value.zone) }}",
            "{{ [entry] | map(attribute='value.zone') | join }}",
        ] {
            let address = "b:1";
            for value in [
                json!(address),
                json!({"address": address}),
                json!({"address": address, "zone": null}),
            ] {
                assert_eq!(render(body, "b", value), ("[x]".into(), 1), "{body}");
            }
        }
    }

    #[test]
    fn a_missing_value_can_be_tested_or_given_a_default() {
        for body in [
            "{{ entry.value.zone | default('') }}",
            "{{ entry.value.zone or '' }}",
            "{{ 'x' if entry.value.zone }}",
            "{{ '' ~ ('x' if entry.value.zone is defined) }}",
            "{{ 'x' if entry.value.zone == 'x' }}",
            "{{ 'x' if entry.value.zone | upper in ['X'] }}",
            "{{ 'x' if entry.address is not none }}",
            "{% for c in entry.value.zone %}{{ c }}{% endfor %}",
            "{% for c in entry.value.zone[:2] %}{{ c }}{% endfor %}",
        ] {
            assert_eq!(render(body, "b", json!("maintenance")), ("[x][]".into(), 0), "{body}");
        }
    }

    #[test]
    fn a_missing_list_cannot_be_printed_through_any_filter() {
        for expression in [
            "x | list | join",
            "x | sort | reverse | unique | join(',')",
            "x | select | map('upper') | join",
            "x | batch(2) | list",
            "(x | list)[:2] | join",
            "x | list | tojson",
            "x | sum",
            "[1, x] | sum",
            "[1, x] | max",
            "[entry] | min(attribute='value.tags') | tojson",
            "([1] + x | list) | join",
            "'{}'.format(x)",
            "[1] | chain(x) | join",
            "[entry] | join(attribute='value.tags')",
            "x | map(attribute='weight') | sum",
            "[x] | tojson",
            "{'a': [x]} | tojson",
            "{'a': x}",
        ] {
            let body = format!("{{% set x = entry.value.tags %}}{{{{ {expression} }}}}");
            let error = setting(&body, json!({})).expect_err(expression);
            assert!(error.contains("cannot print an undefined value"), "{expression}: {error}");
        }
    }

    #[test]
    fn a_missing_collection_has_no_length_and_no_items() {
        for filters in ["length", "count", "items | list"] {
            let body = format!("{{{{ entry.value.tags | {filters} }}}}");
            let error = setting(&body, json!({})).expect_err(filters);
            assert!(error.contains("got an undefined value"), "{filters}: {error}");
        }
    }

    #[test]
    fn a_filtered_missing_list_is_empty_in_loops_and_tests() {
        for (body, expected) in [
            ("{% for tag in x | sort %}{{ tag }}{% else %}none{% endfor %}", "[none]"),
            ("{{ 1 if x | select | list else 2 }}", "[2]"),
            ("{{ 1 if x | list | length == 0 and x | list == [] }}", "[1]"),
            ("{{ 1 if 'a' not in x | map('lower') }}", "[1]"),
            ("{{ 1 if x is not sequence and [] is sequence }}", "[1]"),
            ("{{ x | default([]) | sort | join }}{{ x | sum | default(0) }}", "[0]"),
            ("{{ ['b c', 'a'] | sort(reverse=true) | map('slug') | join }}", "[b-ca]"),
            ("{{ x | sort | default([]) | join }}{{ none | default(1, true) }}", "[1]"),
            ("{{ [none] | tojson }}", "[[null]]"),
            ("{% for n in [1, 2] %}{{ n if loop.nextitem is defined }}{% endfor %}", "[1]"),
            ("{{ [{'w': 1}, {'w': 2}] | sum(attribute='w', start=4) }}", "[7]"),
        ] {
            let body = format!("{{% set x = entry.value.tags %}}{body}");
            assert_eq!(setting(&body, json!({})).as_deref(), Ok(expected), "{body}");
        }
    }

    #[test]
    fn a_failure_on_a_setting_is_an_error_that_names_it() {
        let items = after_a_service("b", json!("in maintenance"));
        for body in [
            "{{ entry.address }}",
            "{{ entry.address or entry.value }}",
            "{{ entry.value.zone | tojson }}",
        ] {
            let error = template(body).unwrap().try_render(&items).unwrap_err();
            assert!(error.contains(r#"at the key "api/b""#), "{error}");
        }
    }

    #[test]
    fn a_failure_on_every_service_is_an_error() {
        let items = [item("a b", json!("a:1")), item("c d", json!("c:1")), item("s", json!(1))];
        for body in ["{{ entry.name }}", "{{ entry.host if entry.address }}"] {
            assert!(template(body).unwrap().try_render(&items).is_err(), "{body}");
        }
    }

    #[test]
    fn a_template_that_needs_a_setting_skips_only_the_service_at_fault() {
        let source = "{{ (entries | rejectattr('address') | first).value }}\
                      {% for entry in entries if entry.address %} {{ entry.name }}{% endfor %}";
        let items = [item("a", json!("a:1")), item("b;", json!("b:1")), item("s", json!(5))];
        let rendering = compile(source).unwrap().try_render(&items).unwrap();
        assert_eq!((rendering.text.as_str(), rendering.skipped), ("5 a", 1));
    }

    #[test]
    fn text_that_is_printed_only_in_one_position_skips_its_service() {
        let body = "{{ entry.name if loop.index == 2 }}";
        assert_eq!(render(body, "b\n", json!("b:1")), ("[]".into(), 1));
    }

    #[test]
    fn the_special_characters_of_the_template_are_not_taken_for_the_clusters() {
        for body in [
            "{{ 'w=1 ;' if 'a=b ;' in entry.value }}",
            "{% macro m(end=' ;') %}w=1{{ end }}{% endmacro %}{{ m() if entry.value }}",
            "{% set w %}w={{ entry.value | length }}{% endset %}{{ w + ' ;' }}",
            "{{ '%s=%d ;' | format('w', entry.value | length) }}",
            "{{ ['w=' ~ entry.value | length, ';'] | join(d=' ') }}",
            "{{ {'a=b ;': 'W=1 ;;'}.get(entry.value[0])[:-1] | lower }}",
            "{{ entry.value[0] | replace('a=b ;', 'w=1 ;') }}",
            "{{ ('w=1' + entry.value[0][3:]) | raw }}",
        ] {
            assert_eq!(setting(body, json!(["a=b ;"])).as_deref(), Ok("[w=1 ;]"), "{body}");
        }
    }

    #[test]
    fn a_number_cannot_become_a_special_character() {
        for expression in [
            "'%c' | format(x)",
            "'; %(n)3c' | format(n=x)",
            "'{:c}'.format(x)",
            "'{0[0]:c}'.format([x] | raw)",
            "'%c' | format(x is number)",
            "'%c'.split() | map('format', x) | first",
        ] {
            let body = format!("{{% set x = entry.value %}}{{{{ {expression} }}}}");
            let error = setting(&body, json!(59)).expect_err(expression);
            assert!(error.contains("text from the cluster"), "{expression}: {error}");
        }

        let body = "{{ '%c' | format(entry.value) }}{{ ' %x;' | format(entry.value) }}";
        assert_eq!(setting(body, json!(97)).as_deref(), Ok("[a 61;]"));
    }

    #[test]
    fn a_chain_that_could_overflow_the_stack_is_refused() {
        for (start, link, end) in [
            ("{% if 0 %}", "{% elif 0 %}", "{% endif %}"),
            ("{{ prefix", " ~ ''", " }}"),
            ("{{ 1", " if 0 else 1", " }}"),
            ("{{ prefix", "|trim", " }}"),
            ("{{ ", "-", "1 }}"),
            ("{{ ", "not ", "1 }}"),
        ] {
            let chain = |length| [start, &link.repeat(length), end].concat();
            let error = compile(&chain(20_000)).err().expect(link);
            assert!(error.contains("line 1: a template may have 500"), "{error}");
            assert!(compile(&chain(240)).is_ok(), "{link}");
        }
    }

    #[test]
    fn a_template_may_divide_by_the_number_of_services() {
        let template = compile("{{ 100 // addresses | length }}").unwrap();
        assert_eq!(template.try_render(&after_a_service("b", json!("b:1"))).unwrap().text, "50");
    }

    #[test]
    fn a_name_that_no_entry_has_is_a_warning_if_it_is_not_printed() {
        for body in ["{{ entry.weight | default(1) }}", "{{ entry.value.zoen or 1 }}"] {
            assert_eq!(render(body, "b", json!("b:1")), ("[1][1]".into(), 1), "{body}");
        }
    }

    #[test]
    fn a_misspelled_attribute_is_an_error() {
        for body in ["{{ entry.adress }}", "{% if entry.adress %}x{% endif %}"] {
            let error = template(body).err().unwrap();
            assert!(error.starts_with("`adress` is not an attribute"));
        }

        assert!(setting("{{ entry.adress if entry.name == 's' }}", json!(1)).is_err());
    }

    #[test]
    fn an_entry_serializes_as_json() {
        let (text, _) = render("{{ entry | tojson if loop.last }}", "b", json!({"x y": [1, null]}));
        let entry: Json = serde_json::from_str(&text[2..]).unwrap();
        assert_eq!(
            entry,
            json!([{"key": "api/b", "name": "b", "value": {"x y": [1, null]}, "address": null}])
        );
    }
}
