//! The Jinja template, and the checks that keep a mistake or a hostile entry out of the file.
//!
//! Jinja renders an unknown name as an empty string, so a typo would silently produce a file
//! without servers. This module reports such names instead.
//!
//! A rendering first leaves out the services on which the template fails, and then the entries
//! whose text would inject syntax. Both steps find those entries with trial evaluations.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value, context};

use super::injection::{self, Guard};
use super::instructions::{assigns, has_fallback};
use super::item::Item;
use super::variables::{ATTRIBUTES, Entry, Lookups};
use crate::terminal::report;

/// The name of the only template in the environment.
const NAME: &str = "template";
const VARIABLES: [&str; 3] = ["addresses", "entries", "prefix"];
/// The number of services that may be skipped because the template fails on them.
const MAX_SKIPPED: usize = 100;

pub(super) struct Template {
    environment: Environment<'static>,
    path: String,
    prefix: String,
    allows_raw_text: bool,
    /// The template has read an address or printed a backend, so its output is a list of services.
    lists_services: bool,
    /// The warnings of the last rendering, which are not repeated.
    warnings: BTreeSet<String>,
}

/// The result of running the template once.
struct Evaluation {
    text: Result<String, String>,
    lookups: Lookups,
}

impl Template {
    pub(super) fn load(path: &Path, prefix: &str, allows_raw_text: bool) -> Result<Self, String> {
        let path = path.display().to_string();
        let source = crate::text::read(&path)?;
        Self::new(path.clone(), source, prefix, allows_raw_text)
            .map_err(|error| format!("{path}: {error}"))
    }

    fn new(
        path: String,
        source: String,
        prefix: &str,
        allows_raw_text: bool,
    ) -> Result<Self, String> {
        let mut environment = Environment::new();
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        environment.set_keep_trailing_newline(true);
        environment.set_trim_blocks(true);
        environment.set_lstrip_blocks(true);
        environment.add_filter("slug", slug);
        environment.add_template_owned(NAME, source).map_err(|error| error.to_string())?;

        let mut template = Self {
            environment,
            path,
            prefix: prefix.to_owned(),
            allows_raw_text,
            lists_services: false,
            warnings: BTreeSet::new(),
        };
        template.check()?;
        Ok(template)
    }

    /// Finds the mistakes that can be found without real entries.
    fn check(&mut self) -> Result<(), String> {
        self.evaluate(&[], &[]).text.map_err(|error| format!("with no entries: {error}"))?;

        let template = self.environment.get_template(NAME).map_err(|error| error.to_string())?;
        let variables = template.undeclared_variables(false);
        let is_known = |name: &String| {
            VARIABLES.contains(&name.as_str())
                || self.environment.globals().any(|(global, _)| global == name)
                || assigns(&template, name)
        };
        if let Some(name) = variables.iter().find(|name| !is_known(name)) {
            return Err(format!("`{name}` is not a variable; use {}", VARIABLES.join(", ")));
        }

        // Real values may have another shape, so other errors of this sample mean nothing.
        let value = serde_json::json!({"address": "192.0.2.1:80"});
        let sample = [Item::new(format!("{}sample", self.prefix), value)];
        let lookups = self.evaluate(&sample, &sample).lookups;
        self.lists_services = variables.contains("addresses")
            || lookups.lock().has_read_address
            || self.prints_values_as_backends();
        self.check_attributes(&lookups)
    }

    /// Fails for a name that is one typo away from an attribute, unless the template expects it to
    /// be undefined. A template may look up any other name on purpose.
    fn check_attributes(&self, lookups: &Lookups) -> Result<(), String> {
        let template = self.environment.get_template(NAME).map_err(|error| error.to_string())?;
        let is_typo = |name: &&String| {
            ATTRIBUTES.iter().any(|known| strsim::osa_distance(name, known) == 1)
                && !has_fallback(&template, name)
        };
        let names = lookups.lock();
        match names.attributes.iter().find(is_typo) {
            Some(name) => Err(unknown_attribute(name)),
            None => Ok(()),
        }
    }

    /// Whether the template lists services without an address, as in `server {{ e.value }}`.
    fn prints_values_as_backends(&self) -> bool {
        let host = "192.0.2.1";
        let values = [format!("{host}:80").into(), serde_json::json!({"host": host, "port": 80})];
        values.into_iter().any(|value| {
            let sample = [Item::new(format!("{}sample", self.prefix), value)];
            let text = self.evaluate(&sample, &sample).text;
            text.is_ok_and(|file| injection::has_backend(&file, host))
        })
    }

    /// An empty template is probably a file that is still being written.
    pub(super) fn check_not_empty(&self) -> Result<(), String> {
        match self.environment.get_template(NAME) {
            Ok(template) if !template.source().is_empty() => Ok(()),
            _ => Err(format!("{}: the template is empty", self.path)),
        }
    }

    /// Renders the file, and reports each new warning.
    pub(super) fn render(&mut self, items: &[Arc<Item>]) -> Result<String, String> {
        let (text, warnings) =
            self.render_with_warnings(items).map_err(|error| format!("{}: {error}", self.path))?;

        for warning in warnings.difference(&self.warnings) {
            report(&format!("{}: {warning}", self.path));
        }
        self.warnings = warnings;
        Ok(text)
    }

    fn render_with_warnings(
        &mut self,
        items: &[Arc<Item>],
    ) -> Result<(String, BTreeSet<String>), String> {
        let mut warnings = BTreeSet::new();
        let renderable = self.without_failures(items, &mut warnings)?;

        // The sample misses an address that is read only for certain entries.
        if !self.lists_services && items.iter().any(|item| item.has_syntax) {
            let lookups = self.evaluate(&renderable, items).lookups;
            self.lists_services = lookups.lock().has_read_address;
        }

        let (entries, skipped) = self.without_injections(&renderable, items);
        for item in skipped {
            warnings.insert(format!(
                "skipping {:?}, whose text would add a line break or configuration syntax to \
                 the file; print it with the `tojson` or `slug` filter, or add --allow-raw-text",
                item.key
            ));
        }

        let text = self.render_checking_names(&entries, items, &mut warnings)?;
        Ok((text, warnings))
    }

    /// Renders the entries, and warns about the attributes and fields that they lack.
    fn render_checking_names(
        &self,
        entries: &[Arc<Item>],
        all: &[Arc<Item>],
        warnings: &mut BTreeSet<String>,
    ) -> Result<String, String> {
        // Released templates may print undefined values, so doing so causes only a warning.
        let mut strict = self.environment.clone();
        strict.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        let mut evaluation = self.evaluate_in(&strict, entries, all);
        let strict_error = evaluation.text.as_ref().err().cloned();
        if strict_error.is_some() {
            evaluation = self.evaluate(entries, all);
        }
        self.check_attributes(&evaluation.lookups)?;

        let names = evaluation.lookups.lock();
        if let Some(error) = &strict_error
            && names.fields.is_empty()
            && names.attributes.is_empty()
        {
            warnings.insert(format!("{error}; check the spelling of the attribute"));
        }
        for name in &names.attributes {
            warnings.insert(format!("{}, or `value.{name}`", unknown_attribute(name)));
        }
        for (field, key) in &names.fields {
            if all.iter().all(|item| item.value.get(field).is_none()) {
                warnings.insert(format!("no entry's value has the field `{field}`"));
            } else if strict_error.is_some() {
                warnings
                    .insert(format!("{key:?} lacks the field `{field}`; use the `default` filter"));
            }
        }
        evaluation.text
    }

    /// Leaves out the services on which the template fails, so that they do not hold up the rest.
    /// Any other failure is an error, because a file without a setting or without any service may
    /// be worse than an old file.
    fn without_failures(
        &self,
        items: &[Arc<Item>],
        warnings: &mut BTreeSet<String>,
    ) -> Result<Vec<Arc<Item>>, String> {
        let mut kept = items.to_vec();
        while let Evaluation { text: Err(error), lookups } = self.evaluate(&kept, items) {
            self.check_attributes(&lookups)?;
            let Some(last) = lookups.lock().last_item.take() else { return Err(error) };
            let error = format!("{error}, after reading {:?}", last.key);
            kept.retain(|item| item.key != last.key);

            // A service is only to blame if the template also fails on that service alone.
            let can_skip = last.address.is_some()
                && kept.iter().any(|item| item.address.is_some())
                && items.len() - kept.len() <= MAX_SKIPPED
                && self.evaluate(&[last], items).text.is_err();
            if !can_skip {
                return Err(error);
            }
            warnings.insert(format!("{error}; skipping that service"));
        }
        Ok(kept)
    }

    /// Splits the items into those that can be rendered and those that would inject syntax.
    fn without_injections(
        &self,
        items: &[Arc<Item>],
        all: &[Arc<Item>],
    ) -> (Vec<Arc<Item>>, Vec<Arc<Item>>) {
        let is_suspect = |item: &Arc<Item>| item.has_syntax && !self.allows_raw_text;
        let leaks_alone = |item: &Arc<Item>| {
            let alone = std::slice::from_ref(item);
            is_suspect(item) && self.leaks(alone, alone) == Some(true)
        };
        let (kept, skipped): (Vec<_>, Vec<_>) =
            items.iter().cloned().partition(|item| !leaks_alone(item));

        // A template can print an entry only in certain positions. No single entry can be blamed
        // then, so all suspects are left out.
        if kept.iter().any(is_suspect) && self.leaks(&kept, all) != Some(false) {
            return items.iter().cloned().partition(|item| !is_suspect(item));
        }
        (kept, skipped)
    }

    /// Whether text from these entries becomes syntax, or `None` if they cannot be rendered.
    fn leaks(&self, entries: &[Arc<Item>], all: &[Arc<Item>]) -> Option<bool> {
        let masked: Vec<_> = entries.iter().map(|item| self.mask(item)).collect();
        let real_text = self.evaluate(entries, all).text.ok()?;
        let masked_text = self.evaluate(&masked, all).text.ok()?;
        Some(injection::leaks(&real_text, &masked_text))
    }

    /// Returns the item with a mask in place of each character that must not reach the file.
    fn mask(&self, item: &Arc<Item>) -> Arc<Item> {
        if !item.has_syntax {
            return Arc::clone(item);
        }

        let is_service = self.lists_services || item.address.is_some();
        let guard = if is_service { Guard::Service } else { Guard::Setting };
        let name = item.key.strip_prefix(&self.prefix).unwrap_or(&item.key);
        Arc::new(Item {
            key: format!("{}{}", self.prefix, guard.mask_key(name)),
            value: guard.mask_value(&item.value),
            address: item.address.clone(),
            has_syntax: true,
        })
    }

    fn evaluate(&self, entries: &[Arc<Item>], all: &[Arc<Item>]) -> Evaluation {
        self.evaluate_in(&self.environment, entries, all)
    }

    /// Runs the template. `addresses` comes from `all` items, because an address is always safe.
    fn evaluate_in(
        &self,
        environment: &Environment<'_>,
        entries: &[Arc<Item>],
        all: &[Arc<Item>],
    ) -> Evaluation {
        let lookups = Lookups::default();
        let entry = |item: &Arc<Item>| {
            Value::from_object(Entry::new(Arc::clone(item), self.prefix.len(), lookups.clone()))
        };
        let entries: Value = entries.iter().map(entry).collect();
        let addresses: BTreeSet<_> =
            all.iter().filter_map(|item| item.address.as_deref()).collect();
        let addresses: Value = addresses.into_iter().collect();

        let variables = context! { prefix => self.prefix, entries, addresses };
        let text = environment.get_template(NAME).and_then(|template| template.render(variables));
        Evaluation { text: text.map_err(|error| error.to_string()), lookups }
    }
}

/// The `slug` filter, which makes any text safe to use as a name in a configuration file.
fn slug(text: String) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "-")
}

fn unknown_attribute(name: &str) -> String {
    format!("`{name}` is not an attribute of an entry; use {}", ATTRIBUTES.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A template that prints `body` in brackets for each entry.
    fn template(body: &str) -> Result<Template, String> {
        let allows_raw_text = false;
        template_with(body, allows_raw_text)
    }

    fn template_with(body: &str, allows_raw_text: bool) -> Result<Template, String> {
        let source = format!("{{% for entry in entries %}}[{body}]{{% endfor %}}");
        Template::new("t".into(), source, "api/", allows_raw_text)
    }

    /// The output for a harmless service followed by this entry, and the number of warnings.
    fn render(body: &str, name: &str, value: serde_json::Value) -> (String, usize) {
        let harmless = Item::new("api/a".into(), json!({"address": "a:1", "zone": "x"}));
        let items = [harmless, Item::new(format!("api/{name}"), value)];
        let (text, warnings) = template(body).unwrap().render_with_warnings(&items).unwrap();
        (text, warnings.len())
    }

    #[test]
    fn an_entry_that_would_inject_syntax_is_skipped() {
        for name in ["b\n    http-request deny", "b\r", "b; return 403; #", "b } server {", "b #"] {
            assert_eq!(render("{{ entry.name }};", name, json!("b:1")), ("[a;]".into(), 1));
            assert_eq!(
                render("{{ entry.key | upper }};", name, json!("b:1")),
                ("[API/A;]".into(), 1)
            );
        }

        let value = json!({"address": "b:1", "zone": "y;\ndeny all"});
        assert_eq!(render("{{ entry.value.zone }}", "b", value), ("[x]".into(), 1));
    }

    #[test]
    fn an_entry_is_kept_if_its_text_is_escaped_or_not_printed() {
        let rendered = |body| render(body, "b;\n", json!("b:1"));
        assert_eq!(rendered("{{ entry.address }}"), ("[a:1][b:1]".into(), 0));
        assert_eq!(rendered("{{ entry.name | tojson }}"), (r#"["a"]["b;\n"]"#.into(), 0));
        assert_eq!(rendered("{{ entry.name | slug }}"), ("[a][b--]".into(), 0));
    }

    #[test]
    fn slicing_does_not_hide_a_line_break() {
        assert_eq!(render("{{ entry.name[-5:] }}", "x\ndeny", json!("b:1")), ("[a]".into(), 1));
    }

    #[test]
    fn an_entry_is_skipped_even_if_it_is_printed_only_in_one_position() {
        let body = "{{ entry.name if loop.index == 2 }}";
        assert_eq!(render(body, "b\n", json!("b:1")), ("[]".into(), 1));
    }

    #[test]
    fn a_list_of_services_is_protected_from_entries_without_a_valid_address() {
        let value = || json!("b:80; } server {");
        let (text, _) = render("{{ entry.address or entry.value }};", "b", value());
        assert_eq!(text, "[a:1;]");

        let (text, _) = render("{{ entry.value.address }};", "b", json!({"address": value()}));
        assert_eq!(text, "[a:1;]");
    }

    #[test]
    fn a_list_of_backends_is_protected_even_if_it_reads_no_address() {
        let text = "b:80; } server {";
        for (body, value) in [
            ("\nserver {{ entry.value }};", json!(text)),
            ("location / { proxy_pass http://{{ entry.value }}; }", json!(text)),
            ("\nserver b {{ entry.value.host }}:{{ entry.value.port }}", json!({"host": "b\nc"})),
        ] {
            let items = [Item::new("api/b".into(), value)];
            assert_eq!(template(body).unwrap().render(&items).unwrap(), "", "{body}");
        }
    }

    #[test]
    fn a_service_on_which_the_template_fails_does_not_turn_off_the_protection() {
        let body = "{{ entry.value.weight + 1 }} {{ entry.value.address }};";
        let items = [
            ("api/a", json!("a:1")),
            ("api/b", json!({"weight": 1, "address": "b:1; deny all"})),
            ("api/c", json!({"weight": 1, "address": "c:1"})),
        ];
        let items = items.map(|(key, value)| Item::new(key.into(), value));

        assert_eq!(template(body).unwrap().render(&items).unwrap(), "[2 c:1;]");
    }

    #[test]
    fn punctuation_is_skipped_only_where_it_is_syntax() {
        // `X` stands for the entry's name.
        let is_kept = |body: &str, text: &str| {
            let body = body.replace('X', "{{ entry.name }}");
            let (output, _) = render(&body, text, json!("b:1"));
            output.contains(text)
        };

        let harmless = [
            ("X {{ entry.address }}", "/users/{id}"),
            ("X {{ entry.address }}", r#"rack #4; 19""#),
            ("server a; # X\n", "rack #4; {}"),
            (r#"{"path": "X"}"#, "/users/{id};#"),
        ];
        for (body, text) in harmless {
            assert!(is_kept(body, text), "{text} in {body}");
        }

        let harmful = [
            ("server a; # X\n", "a\nb"),
            ("location X {}", "/users/{id}"),
            (r#"name = "X""#, r#"a" admin = "1"#),
            (r#"set a="X";"#, "; return 403;"),
            (r#"add_header Zone zone:"X";"#, "a; return 403; #"),
            (r#"return 200 ["X"];"#, "a; return 403; #"),
            ("add_header Zone {{ 'a\u{a0}' }}#X;", "a; return 403"),
            ("set ' # X';", "'; return 403; '"),
            (r#"set "X" "X";"#, r"; return 403; \"),
        ];
        for (body, text) in harmful {
            assert!(!is_kept(body, text), "{text} in {body}");
        }
    }

    #[test]
    fn the_word_address_in_a_template_does_not_make_it_a_list_of_services() {
        let items = [Item::new("api/a".into(), json!("#f80;\n"))];
        let mut template = template("bind_address={{ entry.value }};").unwrap();
        assert_eq!(template.render(&items).unwrap(), "[bind_address=#f80;\n;]");
    }

    #[test]
    fn using_a_whole_entry_does_not_make_a_template_a_list_of_services() {
        let items = [Item::new("api/a".into(), json!("x;\ny"))];
        for whole in ["entries | tojson", "entry | items | list", "entry | dictsort", "entry"] {
            let body = format!("{{% set all = ({whole}) | string %}}{{{{ entry.value }}}};");
            assert_eq!(template(&body).unwrap().render(&items).unwrap(), "[x;\ny;]", "{whole}");
        }
    }

    #[test]
    fn a_list_of_services_stays_protected_if_it_also_uses_whole_entries() {
        let items = [Item::new("api/a".into(), json!("x;\ny"))];
        for body in [
            "{{ entry | tojson }} {{ entry.address or entry.value }};",
            "{% if entry %}{{ entry.address or entry.value }};{% endif %}",
            "{% set value = entry.value %}{% if value %}{{ value.address or value }};{% endif %}",
        ] {
            assert_eq!(template(body).unwrap().render(&items).unwrap(), "", "{body}");
        }
    }

    #[test]
    fn an_unknown_attribute_that_is_not_a_typo_is_a_warning() {
        for body in ["{{ entry.weight | default(1) }}", "{{ 2 if entry.weight is defined else 1 }}"]
        {
            assert_eq!(render(body, "b", json!("b:1")), ("[1][1]".into(), 1));
        }
    }

    #[test]
    fn a_name_that_resembles_an_attribute_is_only_a_warning_if_it_has_a_fallback() {
        for body in [
            "{{ entry.names | default([entry.name]) | length }}",
            "{{ entry.values if entry.values is defined else 1 }}",
        ] {
            assert_eq!(render(body, "b", json!("b:1")), ("[1][1]".into(), 1), "{body}");
        }
    }

    #[test]
    fn the_value_of_a_setting_is_printed_as_it_is() {
        let values = [("api/a", "x; y"), ("api/b", "1\n2"), ("api/c", "db:5432")];
        let items = values.map(|(key, value)| Item::new(key.into(), json!(value)));
        let text = template("{{ entry.value }}").unwrap().render(&items).unwrap();
        assert_eq!(text, "[x; y][1\n2][db:5432]");
    }

    #[test]
    fn the_key_of_a_setting_may_break_a_line_only_on_request() {
        let items = [Item::new("api/{a}".into(), json!(1)), Item::new("api/b\n".into(), json!(1))];
        let render = |allows_raw_text| {
            template_with("{{ entry.name }}", allows_raw_text).unwrap().render(&items).unwrap()
        };
        assert_eq!(render(false), "[{a}]");
        assert_eq!(render(true), "[{a}][b\n]");
    }

    #[test]
    fn printing_an_attribute_of_a_string_is_a_warning() {
        assert_eq!(render("{{ entry.address.host }}", "b", json!("b:1")), ("[][]".into(), 1));
        assert_eq!(render("{{ ',' if loop.first }}", "b", json!("b:1")), ("[,][]".into(), 0));
    }

    #[test]
    fn an_entry_cannot_get_another_entry_skipped() {
        let forged = "b\u{1}0\u{2};";
        assert_eq!(render("{{ entry.name }}", forged, json!("b:1")), ("[a]".into(), 1));
    }

    #[test]
    fn a_misspelled_attribute_is_an_error() {
        for body in ["{{ entry.adress }}", "{% if entry.adress %}x{% endif %}"] {
            let error = template(body).err().unwrap();
            assert!(error.starts_with("`adress` is not an attribute"));
        }

        let mut in_branch = template("{{ entry.adress if entry.name == 'a' }}").unwrap();
        assert!(in_branch.render(&[Item::new("api/a".into(), json!(1))]).is_err());
    }

    #[test]
    fn printing_a_missing_field_is_a_warning() {
        assert_eq!(render("{{ entry.value.zoen }}", "b", json!({})), ("[][]".into(), 1));
        assert_eq!(render("{{ entry.value.zone }}", "b", json!({})), ("[x][]".into(), 1));

        let guarded = "{{ entry.value.zone | default(1) }}";
        assert_eq!(render(guarded, "b", json!({})), ("[x][1]".into(), 0));
    }

    #[test]
    fn a_service_on_which_the_template_fails_is_skipped_but_a_setting_is_named() {
        let body = "{{ entry.value.zone + '!' }}";
        assert_eq!(render(body, "b", json!("b:1")), ("[x!]".into(), 1));

        let items = [Item::new("api/size".into(), json!(1))];
        assert!(template(body).unwrap().render(&items).unwrap_err().contains("api/size"));
    }

    #[test]
    fn an_entry_serializes_as_json() {
        let (text, _) = render("{{ entry | tojson if loop.last }}", "b", json!({"x": [1]}));
        let entry: serde_json::Value = serde_json::from_str(&text[2..]).unwrap();
        assert_eq!(
            entry,
            json!([{"key": "api/b", "name": "b", "value": {"x": [1]}, "address": null}])
        );
    }
}
