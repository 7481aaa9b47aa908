//! Quantiles of measured values.

/// The smallest value that `percent` percent of the values do not exceed (nearest rank). Reorders the values.
pub fn quantile(values: &mut [u64], percent: usize) -> Option<u64> {
    let at = (values.len() * percent).div_ceil(100).checked_sub(1)?;
    Some(*values.select_nth_unstable(at).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_one_of_the_values() {
        let mut values: Vec<u64> = (1..=200).rev().collect();
        assert_eq!([50, 99, 100].map(|percent| quantile(&mut values, percent)), [100, 198, 200].map(Some));
        assert_eq!(quantile(&mut [], 99), None);
        assert_eq!(quantile(&mut [7], 50), Some(7));
    }
}
