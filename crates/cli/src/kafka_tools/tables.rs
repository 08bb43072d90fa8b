//! Columns as `String.format` of Java lays them out, and names as Kafka's tools take them.

use regex_lite::Regex;

use super::thrown::Thrown;
use crate::output::escape_controls;

/// Cells in columns of at least these widths, a blank between two.
pub(super) fn line(cells: &[(&str, usize)]) -> String {
    let cells = cells
        .iter()
        .map(|(text, width)| format!("{:<width$}", escape_controls(text)));
    let mut line = cells.collect::<Vec<_>>().join(" ");
    line.push('\n');
    line
}

/// The width of a column: 15, or its longest cell.
pub(super) fn width<'c>(cells: impl Iterator<Item = &'c str>) -> usize {
    cells.map(str::len).max().unwrap_or(0).max(15)
}

/// Numbers with commas between them.
pub(super) fn joined(numbers: &[i32]) -> String {
    let numbers: Vec<String> = numbers.iter().map(i32::to_string).collect();
    numbers.join(",")
}

/// Names that are chosen by a regular expression or a list with commas.
pub(super) struct Include(Regex);

impl Include {
    /// Reads the value of `--topic`.
    pub(super) fn new(text: &str) -> Result<Self, Thrown> {
        let pattern = text.trim().replace(',', "|").replace(' ', "");
        let pattern = pattern.trim_matches(['"', '\'']);
        let regex = Regex::new(&format!("^(?:{pattern})$"));
        let regex =
            regex.map_err(|_wrong| Thrown::argument(format!("{text} is an invalid regex.")))?;
        Ok(Self(regex))
    }

    /// Whether a name is chosen.
    pub(super) fn takes(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_chosen_whole() {
        let include = Include::new("orders, pay.*").unwrap();
        assert!(include.takes("orders") && include.takes("payments"));
        assert!(!include.takes("my-orders") && !include.takes("orders2"));
        assert!(Include::new("a(").is_err());
    }

    #[test]
    fn columns_are_as_wide_as_their_longest_cell() {
        assert_eq!(width(["a"].into_iter()), 15);
        assert_eq!(line(&[("a", 3), ("b", 2)]), "a   b \n");
    }
}
