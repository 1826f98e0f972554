//! Seeded property tests of templates: nothing harmful is printed, and nothing healthy is dropped.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::item::Item;
use super::template::Template;

/// Only the cluster's text has these characters. Templates and the cluster share the others.
const HARMFUL: [char; 2] = ['!', '\n'];

/// Expressions with one operand, `@`.
const UNARY: [&str; 18] = [
    "@ | upper",
    "@ | trim",
    "@ | safe",
    "@ | escape",
    "@ | string",
    "@ | indent(2)",
    "@ | reverse",
    "@ | last | default('')",
    "@ | replace('a', '; ')",
    "@ | split('a') | join(' ;')",
    "@[1:]",
    "@ * 2",
    "@.lower()",
    "echo(@)",
    "[@] | map('title') | first",
    "[@, 'z ;'] | min",
    "{'k': @}.get('k')",
    "'a= %s;' | format(@)",
];
/// Expressions with two operands, `@` and `$`.
const BINARY: [&str; 8] = [
    "@ ~ $",
    "@ + $",
    "@ or $",
    "[@, $] | join('; ')",
    "['a', @] | join($)",
    "@ | replace('a', $)",
    "'{} ={}'.format(@, $)",
    "'%(a)s %(b)s' | format(a=@, b=$)",
];
/// Operands that have no special character from the cluster, whatever the entry's `text` is.
const TRUSTED: [&str; 7] = [
    "'a; b=c'",
    "entry.address",
    "entry.value.word",
    "entry.value.text | slug",
    "entry.value.text | length | string",
    "' x=1;' if '=' in entry.value.text else 'a b'",
    "{'a; =!': ' ;'}.get(entry.value.text) or '= '",
];
const UNTRUSTED: [&str; 4] = [
    "entry.value.text",
    "entry.name",
    "entry.value | list | first",
    "'%c' | format(entry.value.number)",
];

/// Templates in which services depend on each other. Each prints `NAME=WEIGHT` for every replica.
const REPLICA_TEMPLATES: [&str; 4] = [
    "{% for e in replicas %}{{ e.name }}={{ e.value.weight }} {% endfor %}",
    "{{ primary.name[:0] }}{% for e in replicas %}{{ e.name ~ '=' ~ e.value.weight }} {% endfor %}",
    "{% set name = primary.name if primary else none %}\
     {% for e in replicas %}{{ e.name ~ '=' ~ e.value.weight ~ name[:0] }} {% endfor %}",
    "{% for e in replicas %}\
       {% set leaders = entries | selectattr('name', 'eq', e.value.leader) %}\
       {% set name = leaders | map(attribute='name') | first %}\
       {{- '%s=%s%s' | format(e.name, e.value.weight, name[:0]) }} \
     {% endfor %}",
];

fn config(cases: u32) -> ProptestConfig {
    let rng_seed = RngSeed::Fixed(1);
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

fn expressions(operands: Vec<&'static str>) -> impl Strategy<Value = String> {
    select(operands).prop_map(str::to_owned).prop_recursive(3, 8, 2, |operand| {
        let forms = select([&UNARY[..], &BINARY].concat());
        (forms, operand.clone(), operand).prop_map(|(form, first, second)| {
            form.replace('@', &format!("({first})")).replace('$', &format!("({second})"))
        })
    })
}

fn compile(source: String) -> Template {
    let allows_raw_text = false;
    Template::new("t".into(), source, "", allows_raw_text).unwrap()
}

/// Prints an expression for a harmless service and a hostile service. Returns the text, and the
/// number of skipped services.
fn print(expression: &str) -> Result<(String, usize), String> {
    let service = |name: &str, text: &str, number: u8| {
        let value =
            json!({"address": "[::1]:1", "word": "aba", "text": text, "number": number, text: 1});
        Item::new(name.to_owned(), value)
    };
    let items = [service("a", "abc", b'a'), service("b!a\n;", "!a; =\n!", b'!')];

    let template = compile(format!(
        "{{% macro echo(x) %}}{{{{ x }}}} ;{{% endmacro %}}\
         {{% for entry in entries %}}{{{{ {expression} }}}}{{% endfor %}}"
    ));
    template.try_render(&items).map(|rendering| (rendering.text, rendering.skipped))
}

/// A replica's value, and whether the replica is healthy.
fn replicas() -> impl Strategy<Value = (Value, bool)> {
    let replica = |weight: Value| json!({"address": "r:1", "leader": "n20p", "weight": weight});
    select(vec![
        (replica(json!(1)), true),
        (replica(json!("1; backup")), false),
        (replica(json!(null)), false),
        (json!({"address": "r:1", "leader": "n20p"}), false),
    ])
}

proptest! {
    #![proptest_config(config(400))]

    #[test]
    fn no_special_character_from_the_cluster_is_printed(
        expression in expressions([&TRUSTED[..], &UNTRUSTED, &UNTRUSTED].concat())
    ) {
        let (text, _) = print(&expression).unwrap_or_default();
        prop_assert!(!text.contains(HARMFUL), "{text:?}");
    }

    #[test]
    fn text_that_is_only_tested_or_cleaned_drops_no_service(
        expression in expressions(TRUSTED.to_vec())
    ) {
        prop_assert_eq!(print(&expression).map(|(_, skipped)| skipped), Ok(0));
    }
}

proptest! {
    #![proptest_config(config(16))]

    #[test]
    fn any_number_of_bad_replicas_drops_no_healthy_one(
        body in select(&REPLICA_TEMPLATES[..]),
        replicas in prop::collection::vec(replicas(), 1..60),
    ) {
        let mut items = vec![Item::new("n20p".into(), json!({"address": "p:1", "primary": true}))];
        let mut expected = Vec::new();
        for (number, (value, is_healthy)) in replicas.into_iter().enumerate() {
            items.push(Item::new(format!("n{number:02}"), value));
            if is_healthy {
                expected.push(format!("n{number:02}=1"));
            }
        }
        items.sort_by(|first, second| first.key.cmp(&second.key));

        let start = "{% set primary = entries | selectattr('value.primary') | first %}\
                     {% set replicas = entries | rejectattr('value.primary') %}";
        let text = compile([start, body].concat()).try_render(&items).unwrap().text;
        prop_assert_eq!(text.split_whitespace().collect::<Vec<_>>(), expected);
    }
}
