//! Reduces the figures of several rounds to one. Each function returns `None` if there are no figures.

/// The median. For an even count, it is the mean of the two middle values.
pub fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    Some(f64::midpoint(values[(values.len() - 1) / 2], upper))
}

/// The median of the ratios within each round. It is steadier than the ratio of two medians if the load changes.
pub fn median_ratio(
    numerators: impl IntoIterator<Item = f64>,
    denominators: impl IntoIterator<Item = f64>,
) -> Option<f64> {
    median(numerators.into_iter().zip(denominators).map(|(numerator, denominator)| numerator / denominator))
}

/// The minimum and the maximum.
pub fn range(values: impl IntoIterator<Item = f64>) -> Option<(f64, f64)> {
    let ranges = values.into_iter().map(|value| (value, value));
    ranges.reduce(|(min, max), (value, _)| (min.min(value), max.max(value)))
}

#[cfg(test)]
mod tests {
    use super::{median, median_ratio, range};

    #[test]
    fn median_of_even_count_is_mean_of_middle_values() {
        assert_eq!(median([]), None);
        assert_eq!(median([9.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median([9.0, 1.0, 2.0, 4.0]), Some(3.0));
    }

    #[test]
    fn ratios_are_taken_within_rounds() {
        assert_eq!(median_ratio([2.0, 8.0, 3.0], [1.0, 4.0, 6.0]), Some(2.0));
    }

    #[test]
    fn range_is_minimum_and_maximum() {
        assert_eq!(range([2.0, 8.0, 1.0]), Some((1.0, 8.0)));
    }
}
