//! The Jinja template, and the variables that it gets.
//!
//! Jinja renders an unknown name as an empty string, so a typo would silently produce a file
//! without servers. This module reports such names instead.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minijinja::value::{Enumerator, Object};
use minijinja::{AutoEscape, Environment, Value, context};

use super::injection::{self, Tagger};
use super::view::Item;
use crate::terminal::report;

const NAME: &str = "template";
const VARIABLES: [&str; 3] = ["addresses", "entries", "prefix"];
const ATTRIBUTES: &[&str] = &["key", "name", "value", "address"];

pub(super) struct Template {
    environment: Environment<'static>,
    path: String,
    prefix: String,
    allows_raw_text: bool,
    /// The warnings of the last rendering, which are not repeated.
    warnings: BTreeSet<String>,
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
        let (prefix, warnings) = (prefix.to_owned(), BTreeSet::new());
        let template = Self { environment, path, prefix, allows_raw_text, warnings };
        template.check()?;
        Ok(template)
    }

    /// Finds the mistakes that can be found without real entries.
    fn check(&self) -> Result<(), String> {
        self.evaluate(&[], &[]).0.map_err(|error| format!("with no entries: {error}"))?;
        let template = self.environment.get_template(NAME).map_err(|error| error.to_string())?;
        let is_known = |name: &String| {
            VARIABLES.contains(&name.as_str())
                || self.environment.globals().any(|(global, _)| global == name)
                || assigned(template.source()).any(|assigned| assigned == name)
        };
        if let Some(name) =
            template.undeclared_variables(false).into_iter().find(|it| !is_known(it))
        {
            return Err(format!("`{name}` is not a variable; use {}", VARIABLES.join(", ")));
        }
        // Real values may have another shape, so other errors of this sample mean nothing.
        let value = serde_json::json!({"address": "192.0.2.1:80"});
        let sample = [Item::new(format!("{}sample", self.prefix), value)];
        let (_, lookups) = self.evaluate(&sample, &sample);
        lookups.check_attributes()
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
        &self,
        items: &[Arc<Item>],
    ) -> Result<(String, BTreeSet<String>), String> {
        let (mut entries, mut warnings) = (items.to_vec(), BTreeSet::new());
        // Leaving an entry out can change which text of the others is printed.
        while let Some(offenders) = self.offenders(&entries, items) {
            warnings.extend(offenders.iter().filter_map(|at| entries.get(*at)).map(|item| {
                format!(
                    "skipping {:?}, whose text would add a line break or configuration syntax to \
                     the file; print it with the `tojson` or `slug` filter, or add --allow-raw-text",
                    item.key
                )
            }));
            let kept = entries.into_iter().enumerate().filter(|(at, _)| !offenders.contains(at));
            entries = kept.map(|(_, item)| item).collect();
        }
        let (text, lookups) = self.evaluate(&entries, items);
        lookups.check_attributes()?;
        for field in &lookups.lock().fields {
            if items.iter().all(|item| item.value.get(field).is_none()) {
                warnings.insert(format!("no entry's value has the field `{field}`"));
            }
        }
        Ok((text?, warnings))
    }

    /// The positions of the entries that would inject syntax, if there are any.
    fn offenders(&self, entries: &[Arc<Item>], all: &[Arc<Item>]) -> Option<BTreeSet<usize>> {
        let suspects = entries.iter().enumerate().filter(|(_, item)| item.has_syntax);
        let suspects: BTreeSet<_> = suspects.map(|(at, _)| at).collect();
        if self.allows_raw_text || suspects.is_empty() {
            return None;
        }
        let tag = |(number, item): (usize, &Arc<Item>)| {
            if !item.has_syntax {
                return Arc::clone(item);
            }
            let tagger = Tagger { number, is_service: item.address.is_some() };
            let name = item.key.strip_prefix(&self.prefix).unwrap_or(&item.key);
            let key = format!("{}{}", self.prefix, tagger.text(name));
            let (value, address) = (tagger.value(&item.value), item.address.clone());
            Arc::new(Item { key, value, address, has_syntax: true })
        };
        let tagged: Vec<_> = entries.iter().enumerate().map(tag).collect();
        let offenders = match self.evaluate(&tagged, all).0 {
            Ok(output) => &injection::offenders(&output) & &suspects,
            // Without a result, none of the suspects is known to be safe.
            Err(_) => suspects,
        };
        (!offenders.is_empty()).then_some(offenders)
    }

    /// Runs the template. `addresses` comes from `all` items, because an address is always safe.
    fn evaluate(
        &self,
        entries: &[Arc<Item>],
        all: &[Arc<Item>],
    ) -> (Result<String, String>, Lookups) {
        let lookups = Lookups::default();
        let entry = |item: &Arc<Item>| {
            let (item, lookups) = (Arc::clone(item), lookups.clone());
            Value::from_object(Entry { item, prefix_length: self.prefix.len(), lookups })
        };
        let entries: Value = entries.iter().map(entry).collect();
        let addresses: BTreeSet<_> = all.iter().filter_map(|it| it.address.as_deref()).collect();
        let addresses: Value = addresses.into_iter().collect();
        let variables = context! { prefix => self.prefix, entries, addresses };
        let text = self.environment.get_template(NAME).and_then(|it| it.render(variables));
        (text.map_err(|error| error.to_string()), lookups)
    }
}

/// The `slug` filter, which makes any text safe to use as a name in a configuration file.
fn slug(text: String) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "-")
}

/// The names in a template's `set` tags. MiniJinja reports those inside a branch as undeclared.
fn assigned(source: &str) -> impl Iterator<Item = &str> {
    let tags =
        source.split("{%").skip(1).map(|tag| tag.trim_start_matches(['-', '+']).trim_start());
    let targets = tags.filter_map(|tag| tag.strip_prefix("set")?.split(['=', '|', '%']).next());
    targets.flat_map(|names| names.split(|letter: char| !letter.is_alphanumeric() && letter != '_'))
}

/// The names that a template looked up in vain during one rendering.
#[derive(Debug, Clone, Default)]
struct Lookups(Arc<Mutex<Missing>>);

#[derive(Debug, Default)]
struct Missing {
    attribute: Option<String>,
    fields: BTreeSet<String>,
}

impl Lookups {
    fn lock(&self) -> MutexGuard<'_, Missing> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn check_attributes(&self) -> Result<(), String> {
        self.lock().attribute.as_ref().map_or(Ok(()), |name| {
            Err(format!("`{name}` is not an attribute of an entry; use {}", ATTRIBUTES.join(", ")))
        })
    }
}

/// An element of `entries`. Its attributes are converted only when the template uses them.
#[derive(Debug)]
struct Entry {
    item: Arc<Item>,
    prefix_length: usize,
    lookups: Lookups,
}

impl Object for Entry {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let Item { key, value, address, .. } = &*self.item;
        Some(match name.as_str()? {
            "key" => key.as_str().into(),
            "name" => key.get(self.prefix_length..).unwrap_or(key).into(),
            "value" if value.is_object() => Value::from_object(Fields(Arc::clone(self))),
            "value" => Value::from_serialize(value),
            "address" => address.as_deref().into(),
            unknown => {
                self.lookups.lock().attribute.get_or_insert_with(|| unknown.to_owned());
                return None;
            }
        })
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Str(ATTRIBUTES)
    }
}

/// An entry's value, if it is a JSON object.
#[derive(Debug)]
struct Fields(Arc<Entry>);

impl Object for Fields {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let name = name.as_str()?;
        let field = self.0.item.value.get(name);
        if field.is_none() {
            self.0.lookups.lock().fields.insert(name.to_owned());
        }
        field.map(Value::from_serialize)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let names = self.0.item.value.as_object().into_iter().flat_map(|fields| fields.keys());
        Enumerator::Values(names.map(|name| name.as_str().into()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn template(body: &str, allows_raw_text: bool) -> Result<Template, String> {
        let source = format!("{{% for entry in entries %}}[{body}]{{% endfor %}}");
        Template::new("t".into(), source, "api/", allows_raw_text)
    }

    /// The output for a harmless service followed by this entry, and the number of warnings.
    fn render(body: &str, name: &str, value: serde_json::Value) -> (String, usize) {
        let harmless = Item::new("api/a".into(), json!({"address": "a:1", "zone": "x"}));
        let items = [harmless, Item::new(format!("api/{name}"), value)];
        let (text, warnings) = template(body, false).unwrap().render_with_warnings(&items).unwrap();
        (text, warnings.len())
    }

    #[test]
    fn an_entry_that_would_inject_syntax_is_skipped() {
        for name in ["b\n    http-request deny", "b\r", "b; return 403; #", "b } server {"] {
            assert_eq!(render("{{ entry.name }}", name, json!("b:1")), ("[a]".into(), 1));
            assert_eq!(
                render("{{ entry.key | upper }}", name, json!("b:1")),
                ("[API/A]".into(), 1)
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
    fn a_setting_may_contain_punctuation_and_on_request_line_breaks() {
        let items =
            [Item::new("api/a".into(), json!("x; y")), Item::new("api/b".into(), json!("1\n2"))];
        let render = |raw| template("{{ entry.value }}", raw).unwrap().render(&items).unwrap();
        assert_eq!([render(false), render(true)], ["[x; y]", "[x; y][1\n2]"]);
    }

    #[test]
    fn an_entry_cannot_get_another_entry_skipped() {
        let forged = "b\u{1}0\u{2};";
        assert_eq!(render("{{ entry.name }}", forged, json!("b:1")), ("[a]".into(), 1));
    }

    #[test]
    fn a_misspelled_attribute_is_an_error() {
        for body in ["{{ entry.adress }}", "{% if entry.adress %}x{% endif %}"] {
            assert!(
                template(body, false).err().unwrap().starts_with("`adress` is not an attribute")
            );
        }
        let mut in_branch = template("{{ entry.adress if entry.name == 'a' }}", false).unwrap();
        assert!(in_branch.render(&[Item::new("api/a".into(), json!(1))]).is_err());
    }

    #[test]
    fn a_field_that_no_value_has_is_a_warning() {
        assert_eq!(render("{{ entry.value.zoen }}", "b", json!({})), ("[][]".into(), 1));
        assert_eq!(render("{{ entry.value.zone }}", "b", json!({})), ("[x][]".into(), 0));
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
