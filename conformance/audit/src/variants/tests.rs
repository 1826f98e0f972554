use conformance_runner::cases;
use conformance_runner::implementation::build::checkout;

use super::alarms::Runner;
use super::changes::{Comparison, Evidence};
use super::*;

const RECEIVE: &str = "_protocol/machine/receive.py";
const FIRST_MEMBER: &str = "MGP1-LIV-003/first-member";

fn variant(name: &str, file: &str, old: &str, new: &str) -> Variant {
    let (file, _, start) = locate(&checkout().unwrap(), Base::Python, file, old).unwrap();
    let edits = vec![Edit::new(file, start, old, new)];
    Variant { name: name.to_owned(), edits, ..Variant::default() }
}

fn harmless(name: &str) -> Variant {
    variant(name, RECEIVE, "def receive(", &format!("# {name}\ndef receive("))
}

fn ignores_answers() -> Variant {
    variant("ignores answers", RECEIVE, "_on_answer(node, m, probe_sent)", "pass")
}

fn names<'a>(group: &[&'a Variant]) -> Vec<&'a str> {
    group.iter().map(|variant| variant.name.as_str()).collect()
}

/// Returns the variants and the summaries of each cause of an alarm in the cases that match.
fn causes(group: &[&Variant], pattern: &str) -> Vec<(String, String)> {
    let original = Original::new(&checkout().unwrap()).unwrap();
    let suite = cases::quick(1);
    let cases = Vec::from_iter(suite.iter().filter(|case| cases::glob::matches(pattern, &case.id)));
    assert!(!cases.is_empty());

    let runner = Runner { original: &original, suite: &suite };
    let alarms = runner.alarms(group, &cases).unwrap();
    let causes = runner.split(group, &cases, alarms).unwrap();
    causes
        .iter()
        .map(|cause| (names(&cause.variants).join(", "), cause.alarms[0].summary.clone()))
        .collect()
}

#[test]
fn every_listed_variant_applies_and_belongs_to_exactly_one_compatible_group() {
    let variants = read(&checkout().unwrap()).unwrap_or_else(|problems| panic!("{problems}"));
    assert!(!variants.is_empty());

    let groups = groups::divide(&variants, 1, Seed(1));
    let grouped = BTreeSet::from_iter(names(&groups.concat()));
    assert_eq!(grouped.len(), variants.len());
    assert_eq!(groups.concat().len(), variants.len());
    for group in groups {
        assert!(group.iter().all(|a| group.iter().all(|b| a.combines_with(b))));
    }
}

#[test]
fn insertions_at_one_anchor_combine_but_overlapping_or_conflicting_variants_do_not() {
    let a = harmless("a");
    let b = harmless("b");
    let [(_, text)] = &patch(&checkout().unwrap(), &[&a, &b, &a]).unwrap()[..] else { panic!() };
    assert!(a.combines_with(&b));
    assert!(text.contains("\n\n# a\n# b\ndef receive("));

    let overlapping = variant("c", RECEIVE, "(node, m, probe_sent)", "(node, m, 0)");
    assert!(!overlapping.combines_with(&ignores_answers()));
    assert!(!a.combines_with(&Variant { conflicts: vec!["a".to_owned()], ..b }));
}

#[test]
fn the_random_seed_alone_decides_the_groups() {
    let variants = Vec::from_fn(20, |number| harmless(&number.to_string()));
    let divide = |seed| {
        Vec::from_iter(groups::divide(&variants, 3, Seed(seed)).iter().map(|group| names(group)))
    };
    assert_eq!(divide(1).len(), 3);
    assert_eq!(divide(1), divide(1));
    assert_ne!(divide(1), divide(2));
}

#[test]
fn splitting_finds_items_that_raise_an_alarm_only_together() {
    let minimize = |needed: &[u32]| {
        let raises = |group: &[u32]| Ok::<_, ()>(needed.iter().all(|item| group.contains(item)));
        groups::minimize(&Vec::from_iter(0..50), raises).unwrap()
    };
    for needed in [&[][..], &[0], &[49], &[31, 7]] {
        assert_eq!(minimize(needed), needed);
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn an_alarm_is_traced_to_the_python_variant_that_causes_it() {
    let a = harmless("a");
    let b = harmless("b");
    assert_eq!(causes(&[&a, &b], FIRST_MEMBER), []);
    let [(culprit, _)] = &causes(&[&a, &ignores_answers(), &b], FIRST_MEMBER)[..] else { panic!() };
    assert_eq!(culprit, "ignores answers");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_variant_may_get_a_warning_only_for_a_should_that_it_ignores() {
    let file = "_protocol/machine/tick.py";
    let slow = variant("slow", file, "min(pause, 3 * limits.gossip_interval)", "pause");
    let case = "MGP1-REC-008/recent-death";
    assert!(causes(&[&slow], case)[0].1.contains("MGP1-REC-008"));
    let declared = Variant { ignores: vec!["MGP1-REC-008".to_owned()], ..slow };
    assert_eq!(causes(&[&declared], case), []);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_skipped_case_that_lowers_a_verdict_of_the_python_node_is_an_alarm() {
    let file = "../../implementations/python.toml";
    let unlimited = variant("no limit", file, " --max-members {max_members}", "");
    let [(_, summary)] = &causes(&[&unlimited], "MGP1-LIV-007/full-lists")[..] else { panic!() };
    assert!(summary.starts_with("core is partial"), "{summary}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_variant_must_change_a_response_or_the_output_of_its_demo() {
    let original = Original::new(&checkout().unwrap()).unwrap();
    let mut cases = cases::quick(1);
    cases.retain(|case| case.id == FIRST_MEMBER);

    let comparison = Comparison::new(&original, &cases).unwrap();
    assert_eq!(comparison.find(&ignores_answers()), Ok(Evidence::Case(FIRST_MEMBER.to_owned())));
    assert!(comparison.find(&harmless("a")).is_err());
    let crashes = variant("crashes", RECEIVE, "_on_answer(node, m, probe_sent)", "1 / 0");
    assert!(comparison.find(&crashes).unwrap_err().contains("ZeroDivisionError"));

    let with_demo = |demo: &str| {
        let constant = variant("constant", RECEIVE, "def receive(", "NEW = 1\ndef receive(");
        let import = "from mumbai_gossip._protocol.machine import receive";
        comparison.find(&Variant { demo: Some(format!("{import}\n{demo}")), ..constant })
    };
    assert_eq!(with_demo("print(hasattr(receive, 'NEW'))"), Ok(Evidence::Demo));
    assert!(with_demo("print(1)").unwrap_err().contains("prints the same"));
    assert!(with_demo("import os; print(os.urandom(9))").unwrap_err().contains("not repeat"));
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_proven_failure_of_a_python_variant_is_an_alarm_even_if_it_never_recurs() {
    let old = "heartbeats = node.members.heartbeats(node.now.mono, m.heartbeats or {})";
    let new = format!(
        "{old}
        import os
        if not os.path.exists(mark := __file__ + '.failed'):
            os.mkdir(mark)
            heartbeats = {{node.config.address: 1}}"
    );

    let once = variant("lists itself once", RECEIVE, old, &new);
    let [(_, summary)] = &causes(&[&once], "MGP1-LIV-003/plain-pong")[..] else { panic!() };
    assert!(summary.contains("MGP1-DIS-002"), "{summary}");
}
