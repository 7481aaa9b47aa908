//! OpenTelemetry's traces in JSON: a run is one trace, with a span for each operation and each fault.
//!
//! Attribute names follow OpenTelemetry's semantic conventions for databases. All others begin with `squall.`.

use serde_json::{Value, json};
use squall_history::{Type, Valid, faults};

use crate::stats::operations::{Operation, client_operations};
use crate::{RunData, seed_hex};

/// The maximum number of spans per request. A collector accepts only a few megabytes at once.
const REQUEST_SPANS: usize = 2_000;

/// OTLP's codes for span kinds and for the error status.
const INTERNAL: u8 = 1;
const CLIENT: u8 = 3;
const ERROR: u8 = 2;

/// The trace of a run, as an iterator over requests for a collector.
pub struct Otlp {
    resource: Value,
    spans: std::vec::IntoIter<Value>,
}

impl Iterator for Otlp {
    type Item = Value;

    /// The next request: a line of an OTLP/JSON file.
    fn next(&mut self) -> Option<Value> {
        let spans: Vec<Value> = self.spans.by_ref().take(REQUEST_SPANS).collect();
        let scope = json!({"name": "squall", "version": env!("CARGO_PKG_VERSION")});
        let scoped = json!([{"scope": scope, "spans": spans}]);
        (!spans.is_empty())
            .then(|| json!({"resourceSpans": [{"resource": self.resource, "scopeSpans": scoped}]}))
    }
}

/// Builds the trace of a run that started at `began_ns`, in nanoseconds since the Unix epoch.
pub fn otlp(data: &RunData, began_ns: u64) -> Otlp {
    let config = &data.config;
    let resource = attributes([
        ("service.name", "squall".into()),
        ("service.instance.id", data.id.as_str().into()),
        ("squall.target", config.target.as_str().into()),
        ("squall.workload", config.workload.as_str().into()),
        ("squall.seed", seed_hex(config.seed).into()),
    ]);
    let writer = Writer { data, began_ns, trace: trace_id(&data.id) };
    let mut all = vec![writer.run()];
    all.extend(writer.faults());
    all.extend(client_operations(&data.history).map(|span| writer.operation(&span)));
    Otlp { resource: json!({"attributes": resource}), spans: all.into_iter() }
}

struct Writer<'a> {
    data: &'a RunData,
    began_ns: u64,
    trace: String,
}

impl Writer<'_> {
    /// Builds the span with id `nth`. The run itself is span 1; its faults follow, then its operations.
    fn span(&self, nth: usize, name: &str, kind: u8, (start_ns, end_ns): (u64, u64), about: Value) -> Value {
        let time = |ns: u64| (self.began_ns + ns).to_string();
        let mut span = json!({
            "traceId": self.trace, "spanId": format!("{nth:016x}"), "name": name, "kind": kind,
            "startTimeUnixNano": time(start_ns), "endTimeUnixNano": time(end_ns), "attributes": about,
        });
        if nth > 1 {
            span["parentSpanId"] = format!("{:016x}", 1).into();
        }
        span
    }

    fn run(&self) -> Value {
        let config = &self.data.config;
        let verdict = self.data.verdict_with_nodes();
        let about = attributes([
            ("squall.verdict", verdict.as_ref().map_or("none", |verdict| verdict.valid.word()).into()),
            ("squall.command", config.again().into()),
        ]);
        let name = format!("test {} {}", config.target, config.workload);
        let end_ns = self.data.history.end_ns();
        let end_ns =
            faults(&self.data.faults, end_ns).iter().map(|fault| fault.end_ns).fold(end_ns, u64::max);
        let mut span = self.span(1, name.trim_end(), INTERNAL, (0, end_ns), about);
        let Some(verdict) = verdict else { return span };
        let anomalies = verdict.all_anomalies().into_iter().map(|anomaly| {
            let history = &self.data.history;
            let last = anomaly.witness.iter().filter(|&&at| at < history.len()).max();
            let at_ns = last.map_or(end_ns, |&at| history.get(at).time_ns());
            let about = attributes([("squall.sentence", anomaly.sentence.as_str().into())]);
            json!({"name": anomaly.kind, "timeUnixNano": (self.began_ns + at_ns).to_string(), "attributes": about})
        });
        span["events"] = anomalies.collect();
        if verdict.valid == Valid::False {
            span["status"] = json!({"code": ERROR, "message": verdict.summary});
        }
        span
    }

    fn faults(&self) -> Vec<Value> {
        let faults = faults(&self.data.faults, self.data.history.end_ns());
        let span = |(nth, fault): (usize, &squall_history::Fault)| {
            let about = attributes([
                ("squall.fault", fault.fault.as_str().into()),
                ("squall.fault.what", fault.what.as_str().into()),
                ("squall.fault.nodes", fault.nodes.clone().into()),
                ("squall.fault.confirmed", fault.confirmed.into()),
                ("squall.fault.receipt", fault.evidence().into()),
            ]);
            let mut span = self.span(nth + 2, &fault.fault, INTERNAL, (fault.start_ns, fault.end_ns), about);
            if fault.failed {
                span["status"] = json!({"code": ERROR, "message": fault.evidence()});
            }
            span
        };
        faults.iter().enumerate().map(span).collect()
    }

    fn operation(&self, operation: &Operation<'_>) -> Value {
        let (begun, outcome) = (operation.begun, operation.outcome());
        let error = operation.ended.and_then(|ended| ended.error());
        // A compare-and-set mismatch is a normal response, not an error.
        let failed = outcome != Type::Ok && !operation.ended.is_some_and(|ended| ended.is_mismatch());
        let mut about = vec![
            ("db.system.name", self.data.config.target.as_str().into()),
            ("db.operation.name", begun.f().into()),
            ("squall.process", begun.process().to_string().into()),
            ("squall.outcome", outcome.name().into()),
            ("squall.argument", begun.value().to_string().into()),
            (
                "squall.result",
                operation.ended.map(|ended| ended.value()).unwrap_or_default().to_string().into(),
            ),
        ];
        about.extend(self.data.config.node_of(begun.process()).map(|node| ("server.address", node.into())));
        if failed {
            about.push((
                "error.type",
                error.map_or("timeout", |error| error.split(':').next().unwrap_or(error)).into(),
            ));
        }
        // The offset keeps the span ids of operations above those of all faults.
        let nth = (1 << 32) + begun.index();
        let times = (begun.time_ns(), operation.end_ns);
        let mut span = self.span(nth, begun.f(), CLIENT, times, attributes(about));
        if failed {
            span["status"] = json!({"code": ERROR, "message": error.unwrap_or("it never completed")});
        }
        span
    }
}

fn attributes(pairs: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    fn typed(value: Value) -> Value {
        match value {
            Value::Bool(value) => json!({"boolValue": value}),
            Value::Array(values) => {
                json!({"arrayValue": {"values": values.into_iter().map(typed).collect::<Vec<_>>()}})
            }
            value => json!({"stringValue": value}),
        }
    }
    pairs.into_iter().map(|(key, value)| json!({"key": key, "value": typed(value)})).collect()
}

/// The FNV-1a hash of the run's id. It is deterministic, so exporting a run twice gives the same trace.
fn trace_id(id: &str) -> String {
    format!("{:032x}", squall_base::fnv::hash_128(id.bytes()))
}
