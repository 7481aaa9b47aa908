//! Rules that squall itself evaluates from time to time, as opposed to assertions that a program reports.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::BoxFuture;
use squall_history::{Evaluation, Rule, RuleKind, Truth};

use crate::cluster::NodeHandle;
use crate::time::duration;

/// The default pause between two evaluations.
const EVERY: Duration = Duration::from_secs(1);

/// The default time limit of one evaluation, and of one request of a load.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// When a rule is evaluated, and for how long.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Timing {
    /// The pause between two evaluations while the clients run.
    pub every: Duration,
    /// For the kind `eventually`: how long after the recovery the rule may be false. `None`: the run's default.
    pub within: Option<Duration>,
    /// The time limit of one evaluation.
    pub timeout: Duration,
    /// Whether a result is meaningful between the first fault and the recovery.
    pub during_faults: bool,
}

impl Timing {
    /// Parses the times `every`, `within` and `timeout` of a rule of this kind.
    pub(crate) fn parse(kind: RuleKind, times: [&Option<String>; 3]) -> Result<Timing> {
        let [every, within, timeout] = times.map(|time| time.as_deref().map(duration).transpose());
        Timing::new(kind, [every.context("every")?, within.context("within")?, timeout.context("timeout")?])
    }

    pub(crate) fn new(kind: RuleKind, [every, within, timeout]: [Option<Duration>; 3]) -> Result<Timing> {
        let timeout = timeout.unwrap_or(TIMEOUT);
        ensure!(!timeout.is_zero(), "timeout must be above 0");
        match kind {
            RuleKind::Eventually => {
                ensure!(every.is_none(), "a rule of the kind `eventually` takes no `every`")
            }
            RuleKind::Never => bail!("the kind `never` is for places in a program: use `always`"),
            _ => ensure!(within.is_none(), "only a rule of the kind `eventually` takes `within`"),
        }
        Ok(Timing { every: every.unwrap_or(EVERY), within, timeout, during_faults: true })
    }
}

/// A rule with the means to evaluate it.
#[non_exhaustive]
pub struct Polled {
    /// The rule.
    pub rule: Rule,
    /// When it is evaluated.
    pub timing: Timing,
    /// The evaluations that together cover every replica, each with the nodes that it may ask. There is at least one.
    pub replicas: Vec<Vec<NodeHandle>>,
    evaluate: Box<Evaluate>,
}

type Evaluate = dyn Fn(u64, Option<usize>) -> BoxFuture<'static, Result<Evaluation>> + Send + Sync;

impl Polled {
    /// An error of `evaluate` means that the rule could not be evaluated.
    pub(crate) fn new<F: Future<Output = Result<Evaluation>> + Send + 'static>(
        rule: Rule,
        timing: Timing,
        replicas: Vec<Vec<NodeHandle>>,
        evaluate: impl Fn(u64, Option<usize>) -> F + Send + Sync + 'static,
    ) -> Polled {
        Polled {
            rule,
            timing,
            replicas,
            evaluate: Box::new(move |number, replica| Box::pin(evaluate(number, replica))),
        }
    }

    /// Evaluates the rule within its time limit. `number` differs between the evaluations of a run. Without an index
    /// into [`replicas`](Self::replicas), the rule may ask any.
    pub async fn evaluate(&self, number: u64, replica: Option<usize>) -> Evaluation {
        let limit = self.timing.timeout;
        let result = tokio::time::timeout(limit, (self.evaluate)(number, replica)).await;
        let late = || format!("no result within {}", humantime::format_duration(limit));
        result
            .map_err(|_| late())
            .and_then(|result| result.map_err(|error| format!("{error:#}")))
            .unwrap_or_else(|error| {
                let mut unknown = Evaluation::new(self.rule.clone(), Truth::Unknown);
                unknown.details = error.into();
                unknown
            })
    }
}
