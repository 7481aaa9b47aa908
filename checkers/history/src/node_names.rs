//! Node names: which nodes a word stands for, their numeric order, and lists that stay short in a large cluster.

use crate::Unknown;

/// The largest number of nodes that is always listed name by name. Larger clusters get ranges and summaries.
pub const FEW: usize = 9;

/// The maximum number of names or ranges in an unabbreviated list. Any subset of 25 nodes needs at most 17.
const WHOLE_MAX: usize = 17;

/// The number of names or ranges with which a shortened list begins.
const SHOWN: usize = 4;

/// The name that the node at this index has in every cluster, besides its own: `n1` for the first.
pub fn numbered(index: usize) -> String {
    format!("n{}", index + 1)
}

/// The indices of the nodes that a word stands for, in a cluster with these `names`. The first match counts:
///
/// 1. the node with that name;
/// 2. for `n2`, the second node;
/// 3. for `api`, its replicas `api-1`, `api-2` and so on; for `api-1`, a sole `api`;
/// 4. for a range such as `n1..n3`, the nodes of all its names.
pub fn resolve<S: AsRef<str>>(word: &str, names: &[S]) -> Option<Vec<usize>> {
    let named = |word: &str| names.iter().position(|name| name.as_ref() == word);
    if let Some(at) = named(word).or_else(|| (0..names.len()).find(|&at| numbered(at) == word)) {
        return Some(vec![at]);
    }
    let replicas = Vec::from_iter((0..names.len()).filter(|&at| group(names[at].as_ref()) == Some(word)));
    if !replicas.is_empty() {
        return Some(replicas);
    }
    if let Some(sole) = word.strip_suffix("-1").and_then(named) {
        return Some(vec![sole]);
    }
    Some(expand(word)?.iter().map(|name| resolve(name, names)).collect::<Option<Vec<_>>>()?.concat())
}

/// Like [`resolve`], with an error that suggests the nearest name.
pub fn find<S: AsRef<str>>(word: &str, names: &[S]) -> Result<Vec<usize>, Unknown> {
    resolve(word, names).ok_or_else(|| Unknown::new("node", word, with_groups(names)))
}

/// The names, each group of replicas preceded by its own name: `api`, `api-1`, `api-2`, `db`.
pub fn with_groups<S: AsRef<str>>(names: &[S]) -> Vec<&str> {
    let mut words = Vec::new();
    for word in names.iter().map(AsRef::as_ref).flat_map(|name| group(name).into_iter().chain([name])) {
        if !words.contains(&word) {
            words.push(word);
        }
    }
    words
}

/// Whether some node has a name of its own, instead of only its number.
pub fn are_named<S: AsRef<str>>(names: &[S]) -> bool {
    names.iter().enumerate().any(|(at, name)| name.as_ref() != numbered(at))
}

/// The service that a node belongs to: `api` for `api-2`, and `db` for `db`.
pub fn service(name: &str) -> &str {
    group(name).unwrap_or(name)
}

/// The group of a replica: `api` for `api-2`.
fn group(name: &str) -> Option<&str> {
    let (stem, number) = order(name);
    number.and(stem.strip_suffix('-')).filter(|group| !group.is_empty())
}

/// A sort key that puts `n2` before `n10`: the name without its trailing number, and that number.
pub fn order(name: &str) -> (&str, Option<u64>) {
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
    match name[stem.len()..].parse() {
        // Split off the number only if it has no leading zeros, so that `n01` stays distinct from `n1`.
        Ok(number) if format!("{stem}{number}") == name => (stem, Some(number)),
        _ => (name, None),
    }
}

/// All names in numeric order, with three or more consecutive ones as a range: `n1..n3`, `n5`, `n6`.
pub fn ranges<S: AsRef<str>>(names: &[S]) -> Vec<String> {
    counted_ranges(names).into_iter().map(|(range, _)| range).collect()
}

/// Joins the names in numeric order. More than [`FEW`] names are collapsed into ranges. If there are still too many,
/// only the first few are shown, with a count: `n1..n50`, `n1,n3..n5,n8,n11 and 43 more`.
pub fn brief<S: AsRef<str>>(names: &[S], separator: &str) -> String {
    if names.len() <= FEW {
        return sorted(names).join(separator);
    }
    let mut ranges = counted_ranges(names);
    let rest = if ranges.len() > WHOLE_MAX { ranges.split_off(SHOWN) } else { Vec::new() };
    let shown: Vec<String> = ranges.into_iter().map(|(range, _)| range).collect();
    match rest.iter().map(|(_, count)| count).sum::<usize>() {
        0 => shown.join(separator),
        more => format!("{} and {more} more", shown.join(separator)),
    }
}

/// The names of a range such as `n1..n50`. `None` for other text, and for a range that is empty or absurdly long.
pub fn expand(range: &str) -> Option<Vec<String>> {
    let (from, to) = range.split_once("..")?;
    let ((stem, Some(first)), (same, Some(last))) = (order(from), order(to)) else { return None };
    let is_range = stem == same && last.checked_sub(first)? < 10_000;
    is_range.then(|| (first..=last).map(|number| format!("{stem}{number}")).collect())
}

/// One text per node, in numeric order. With more than [`FEW`] nodes, returns the first three texts and the result of
/// calling `rest` with the remaining names.
pub fn first_texts<T>(mut texts: Vec<(&str, T)>, rest: impl FnOnce(&str) -> T) -> Vec<T> {
    texts.sort_by_cached_key(|(name, _)| order(name));
    let others = if texts.len() > FEW { texts.split_off(3) } else { Vec::new() };
    let others: Vec<&str> = others.into_iter().map(|(name, _)| name).collect();
    let rest = (!others.is_empty()).then(|| rest(&brief(&others, ", ")));
    texts.into_iter().map(|(_, text)| text).chain(rest).collect()
}

fn sorted<S: AsRef<str>>(names: &[S]) -> Vec<&str> {
    let mut names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
    names.sort_by_cached_key(|name| order(name));
    names
}

/// Each name or range, and how many nodes it stands for.
fn counted_ranges<S: AsRef<str>>(names: &[S]) -> Vec<(String, usize)> {
    let follows = |a: &&str, b: &&str| match (order(a), order(b)) {
        ((stem, Some(a)), (same, Some(b))) => stem == same && a.checked_add(1) == Some(b),
        _ => false,
    };
    let items = |run: &[&str]| match run {
        [first, _, .., last] => vec![(format!("{first}..{last}"), run.len())],
        _ => run.iter().map(|name| ((*name).to_owned(), 1)).collect(),
    };
    sorted(names).chunk_by(follows).flat_map(items).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(numbers: impl IntoIterator<Item = u32>) -> Vec<String> {
        numbers.into_iter().map(|number| format!("n{number}")).collect()
    }

    #[test]
    fn few_names_are_listed_and_many_are_shortened() {
        assert_eq!(brief(&named([10, 2, 1, 3]), ", "), "n1, n2, n3, n10");
        assert_eq!(brief(&named(1..=9), ","), "n1,n2,n3,n4,n5,n6,n7,n8,n9");
        assert_eq!(brief(&named((1..=100).rev()), ","), "n1..n100");
        assert_eq!(brief(&named((1..=100).filter(|n| ![3, 50].contains(n))), ","), "n1,n2,n4..n49,n51..n100");
        assert_eq!(brief(&named((1..=100).step_by(2).chain([2])), ","), "n1..n3,n5,n7,n9 and 45 more");
        assert_eq!(ranges(&["db", "n01", "n2", "n3", "m4", "n4"]), ["db", "m4", "n2..n4", "n01"]);
    }

    #[test]
    fn a_word_resolves_as_a_node_name_before_a_number_or_a_group() {
        let names = ["api-1", "api-2", "db", "n2", "kafka", "kafka-1", "api-gateway"];
        let cases: [(&str, &[usize]); 10] = [
            ("db", &[2]),
            ("n3", &[2]),
            ("db-1", &[2]),
            ("api", &[0, 1]),
            ("api-2", &[1]),
            ("api-1..api-2", &[0, 1]),
            ("n5..n7", &[4, 5, 6]),
            ("n2", &[3]),
            ("kafka", &[4]),
            ("kafka-1", &[5]),
        ];
        for (word, nodes) in cases {
            assert_eq!(resolve(word, &names).as_deref(), Some(nodes), "{word}");
        }
        for word in ["", "n", "n0", "n03", "n8", "n6..n8", "db-2", "api-3", "ap", "api-"] {
            assert_eq!(resolve(word, &names), None, "{word}");
        }
        assert_eq!(
            find("apo", &names[..3]).unwrap_err().to_string(),
            "there is no node `apo`, did you mean `api`? There are: api, api-1, api-2, db"
        );
    }

    #[test]
    fn a_range_is_read_as_it_is_written() {
        assert_eq!(expand("n9..n11"), Some(named(9..=11)));
        for text in ["n1", "n3..n1", "n1..m3", "n1..", "..", "n1..n99999999999"] {
            assert_eq!(expand(text), None, "{text}");
        }
    }

    #[test]
    fn texts_about_many_nodes_end_with_the_names_of_the_rest() {
        let texts = |names: &[String]| {
            let texts = names.iter().rev().map(|name| (name.as_str(), format!("{name}!"))).collect();
            first_texts(texts, |rest| format!("also {rest}"))
        };
        assert_eq!(texts(&named(1..=9)).len(), 9);
        assert_eq!(texts(&named(1..=25)), ["n1!", "n2!", "n3!", "also n4..n25"]);
    }
}
