//! Names a few items of a set in a finding. A check that compares sets names only their difference,
//! and even that can have hundreds of items.

use std::fmt;

/// This many items show a pattern, and fit into a line.
const MAX_NAMED: usize = 4;

/// Prints the first items, and counts the rest. `{:?}` puts strings in quotes.
pub(super) struct Few<T>(Vec<T>);

impl<T> Few<T> {
    pub fn of(items: impl IntoIterator<Item = T>) -> Self {
        Self(Vec::from_iter(items))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, name: impl Fn(&T) -> String) -> fmt::Result {
        let named = Vec::from_iter(self.0.iter().take(MAX_NAMED).map(name)).join(", ");
        match self.0.len() {
            0 => f.write_str("none"),
            1..=MAX_NAMED => f.write_str(&named),
            all => write!(f, "{named} and {} more", all - MAX_NAMED),
        }
    }
}

impl<T: fmt::Display> fmt::Display for Few<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, T::to_string)
    }
}

impl<T: fmt::Debug> fmt::Debug for Few<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, |item| format!("{item:?}"))
    }
}
