//! Regression: a one-way partition also lost the messages of its open direction, whose TCP acknowledgements it cuts.

use squall_testkit::has;

use super::node;

#[test]
fn a_one_way_partition_loses_the_messages_of_one_direction() {
    if !has(&["python3"]) {
        return;
    }
    let folder = node("counting.py", include_str!("counting.py"));
    folder.write("cut.toml", "[[step]]\nat = '500ms'\nfor = '4s'\nfault = 'partition:{n1>n2}'\n");
    let received = |node: &str| {
        let log = folder.latest().text(&format!("nodes/{node}/maelstrom.log"));
        let numbers = log.lines().filter_map(|line| line.strip_prefix("received ")?.parse::<usize>().ok());
        let mut numbers = Vec::from_iter(numbers);
        numbers.sort_unstable();
        numbers
    };
    // The first number after those that the cut direction has lost.
    let resumed = || received("n2").windows(2).find(|pair| pair[1] > pair[0] + 1).map(|pair| pair[1]);
    let has_healed = || resumed().is_some_and(|number| received("n1").last() > Some(&(number + 20)));
    let run = "test -w echo --bin counting.py --nodes 2 --rate 20 --time-limit 8s --schedule cut.toml";
    folder.squall_until(run, |_| has_healed()).code(0);
    assert!(has_healed(), "{:?}", received("n2"));
    // Messages are also lost before the receiver has started, and may be under way when the run ends.
    let open = received("n1");
    assert!(open[..open.len() - 10].windows(2).all(|pair| pair[1] == pair[0] + 1), "{open:?}");
}
