//! JSON schemas of the files that squall writes, by the names of the files. Lines of `.jsonl` files are documents of
//! their own.

/// Name of a file, and its schema.
pub const SCHEMAS: [(&str, &str); 9] = [
    ("run.toml", include_str!("../../schemas/run.toml.schema.json")),
    ("history.jsonl", include_str!("../../schemas/history.jsonl.schema.json")),
    ("faults.jsonl", include_str!("../../schemas/faults.jsonl.schema.json")),
    ("clocks.jsonl", include_str!("../../schemas/clocks.jsonl.schema.json")),
    ("verdict.json", include_str!("../../schemas/verdict.json.schema.json")),
    ("remarks.toml", include_str!("../../schemas/remarks.toml.schema.json")),
    ("suite.json", include_str!("../../schemas/suite.json.schema.json")),
    ("suite.jsonl", include_str!("../../schemas/suite.jsonl.schema.json")),
    ("index.json", include_str!("../../schemas/index.json.schema.json")),
];
