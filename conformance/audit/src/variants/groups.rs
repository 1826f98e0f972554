//! Combines variants into a few nodes, and takes such a group apart to find the cause of an alarm.

use std::cmp::Reverse;

use conformance_runner::cases::seed::Seed;

use super::Variant;

/// Divides the variants into compatible groups. It aims at `wanted` groups, and adds groups only if
/// conflicts require them.
///
/// A variant's preferred group depends only on its name and the random seed, so a new variant moves
/// few of the existing variants.
pub(crate) fn divide(variants: &[Variant], wanted: usize, seed: Seed) -> Vec<Vec<&Variant>> {
    let alone = || variants.iter().map(|variant| vec![variant]).collect();
    let mut order: Vec<&Variant> = variants.iter().collect();
    // The variants with the most conflicts choose first, while every group still has room.
    order.sort_by_cached_key(|variant| {
        let conflicts = variants.iter().filter(|other| !variant.combines_with(other)).count();
        (Reverse(conflicts), seed.number(&variant.name))
    });

    (wanted.max(1)..variants.len())
        .find_map(|count| fill(&order, count, seed))
        .unwrap_or_else(alone)
}

/// Puts each variant into the first of `count` groups that it combines with, starting at its
/// preferred group. Returns `None` if a variant fits nowhere.
fn fill<'a>(order: &[&'a Variant], count: usize, seed: Seed) -> Option<Vec<Vec<&'a Variant>>> {
    let mut groups: Vec<Vec<&Variant>> = vec![Vec::new(); count];
    for variant in order {
        let preferred = usize::try_from(seed.number(&variant.name) % count as u64).ok()?;
        let mut indices = (preferred..count).chain(0..preferred);
        let index = indices
            .find(|index| groups[*index].iter().all(|other| other.combines_with(variant)))?;
        groups[index].push(variant);
    }
    groups.retain(|group| !group.is_empty());
    Some(groups)
}

/// Returns a subset of `group` that still `raises` the group's alarm, and in which every item is
/// needed. Each of those items costs one binary search.
pub(super) fn minimize<T: Copy, E>(
    mut group: &[T],
    mut raises: impl FnMut(&[T]) -> Result<bool, E>,
) -> Result<Vec<T>, E> {
    let mut needed = Vec::new();
    while !group.is_empty() && !raises(&needed)? {
        // Together with `needed`, the first `enough` items raise the alarm, and the first `too_few`
        // do not.
        let mut too_few = 0;
        let mut enough = group.len();
        while enough - too_few > 1 {
            let middle = usize::midpoint(too_few, enough);
            if raises(&[&needed, &group[..middle]].concat())? {
                enough = middle;
            } else {
                too_few = middle;
            }
        }
        needed.push(group[too_few]);
        group = &group[..too_few];
    }
    Ok(needed)
}
