//! The JSON schemas of the files that squall writes, by file name. The schema of a `.jsonl` file applies to each line.

/// Name of a file, and its schema.
pub const SCHEMAS: &[(&str, &str)] = &[
    ("run.toml", include_str!("../../schemas/run.toml.schema.json")),
    ("history.jsonl", include_str!("../../schemas/history.jsonl.schema.json")),
    ("faults.jsonl", include_str!("../../schemas/faults.jsonl.schema.json")),
    ("clocks.jsonl", include_str!("../../schemas/clocks.jsonl.schema.json")),
    ("verdict.json", include_str!("../../schemas/verdict.json.schema.json")),
    ("remarks.toml", include_str!("../../schemas/remarks.toml.schema.json")),
    ("suite.json", include_str!("../../schemas/suite.json.schema.json")),
    ("suite.jsonl", include_str!("../../schemas/suite.jsonl.schema.json")),
    ("index.json", include_str!("../../schemas/index.json.schema.json")),
    ("leaders.jsonl", include_str!("../../schemas/leaders.jsonl.schema.json")),
    ("roles.jsonl", include_str!("../../schemas/roles.jsonl.schema.json")),
    ("points.json", include_str!("../../schemas/points.json.schema.json")),
    ("pauses.json", include_str!("../../schemas/pauses.json.schema.json")),
    ("evidence.json", include_str!("../../schemas/evidence.json.schema.json")),
    ("traffic.json", include_str!("../../schemas/traffic.json.schema.json")),
    ("log-kinds.jsonl", include_str!("../../schemas/log-kinds.jsonl.schema.json")),
    ("hunt.json", include_str!("../../schemas/hunt.json.schema.json")),
    ("runs.jsonl", include_str!("../../schemas/runs.jsonl.schema.json")),
    ("squall-known.toml", include_str!("../../schemas/squall-known.toml.schema.json")),
];
