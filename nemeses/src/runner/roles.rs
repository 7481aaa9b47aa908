//! Node names as roles: in a phase with `leader = "n1"`, n1 means whichever node is leader when the phase begins.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::nemesis::Scene;

/// The operation that asks [`Chaos`](crate::Chaos) for the name of the current leader. Its value is the node name that
/// the schedule uses as an alias for the leader.
pub(crate) const FIND_LEADER: &str = "find-leader";

/// Longest wait for an election to end.
const ELECTION_MAX: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);

/// Waits until there is exactly one leader and returns it. After the time-out, returns any of several, or `None`.
pub(crate) async fn find_leader(on: &Scene<'_>) -> Option<String> {
    let deadline = Instant::now() + ELECTION_MAX;
    loop {
        let mut leaders = on.primaries().await;
        if leaders.len() == 1 || Instant::now() > deadline {
            return leaders.pop();
        }
        sleep(POLL).await;
    }
}
