//! `squall export`: a run or a history in the form that another tool reads.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use squall_checkers::history::{read_file, write_edn, write_jsonl};
use squall_checkers::registry::{self, Facts};
use squall_checkers::{Consistency, History, Value};
use squall_results::export::{self, Otlp, Porcupine};
use squall_results::{Run, RunData, Store};

use super::args::{ExportArgs, Exported};
use super::check::witness::is_history;
use crate::exit::{BadArgument, Exit};

/// The time-out of one request to an OpenTelemetry collector.
const COLLECTOR_MAX: Duration = Duration::from_secs(30);

/// The path, relative to a collector's base URL, that accepts traces.
const TRACES: &str = "/v1/traces";

/// Writes a run, or the history in a file, to standard output, to a file or to a collector.
pub(super) fn export(args: &ExportArgs, store: &Store) -> Result<Exit> {
    if args.endpoint.is_some() && args.to != Exported::Otlp {
        return Err(
            BadArgument("--endpoint sends only traces: omit --to, or use --to otlp".to_owned()).into()
        );
    }
    let file = Path::new(&args.history);
    let run = if file.is_file() { None } else { Some(store.find(&args.history)?) };
    protect_input(args, run.as_ref(), store)?;
    if let Exported::Zip | Exported::Issue = args.to {
        let form = name(args.to);
        let Some(run) = run else {
            let needs = if args.to == Exported::Zip { "packs" } else { "reads" };
            let what = format!("{} is a file, and --to {form} {needs} the folder of a run", args.history);
            return Err(BadArgument(what).into());
        };
        if args.to == Exported::Zip {
            return to_output(args, |out| export::write_zip(&run, out));
        }
        let issue = run.issue(&run.load()?).map_err(|error| BadArgument(format!("--to {form}: {error}")))?;
        return to_output(args, |out| Ok(out.write_all(issue.as_bytes())?));
    }
    let data = load(args, file, run.as_ref())?;
    let history = &data.history;
    warn_of_losses(args.to, history);
    let refused = |why: String| BadArgument(format!("--to {}: {why}", name(args.to)));
    match args.to {
        Exported::Edn => to_output(args, |out| Ok(write_edn(history, out)?)),
        Exported::Jsonl => to_output(args, |out| Ok(write_jsonl(history, out)?)),
        Exported::Json => to_output(args, |out| Ok(export::write_json(history, out)?)),
        Exported::Csv => to_output(args, |out| Ok(export::write_csv(history, out)?)),
        Exported::Perfetto => to_output(args, |out| Ok(export::write_perfetto(&data, out)?)),
        Exported::Elle => {
            let elle = export::elle(history.canonical()).map_err(refused)?;
            let file = args.output.as_ref().map_or("history.edn".into(), |path| path.display().to_string());
            // Elle's default is strict serializability, which needs real time.
            let is_untimed = !history.has_real_time() && ["list-append", "rw-register"].contains(&elle.model);
            let promised = history.origin().and_then(|origin| Consistency::from_name(origin.model.as_ref()?));
            let model = promised.or(is_untimed.then_some(Consistency::Serializable));
            let models = model.map(|model| format!(" --consistency-models {model}")).unwrap_or_default();
            eprintln!("judge it with elle-cli --format edn --model {}{models} {file}", elle.model);
            to_output(args, |out| Ok(out.write_all(&elle.edn)?))
        }
        Exported::Porcupine => match export::porcupine(history.canonical()).map_err(refused)? {
            Porcupine::Log(log) => to_output(args, |out| Ok(out.write_all(log.as_bytes())?)),
            Porcupine::Logs(logs) => keep_logs(args, &logs),
        },
        Exported::Otlp => {
            let traces = export::otlp(&data, began_ns(&data, run.as_ref().map_or(file, Run::dir)));
            match &args.endpoint {
                Some(endpoint) => super::runtime()?.block_on(post(traces, endpoint)),
                None => to_output(args, |out| {
                    traces.into_iter().try_for_each(|request| Ok(writeln!(out, "{request}")?))
                }),
            }
        }
        Exported::Zip | Exported::Issue => unreachable!("these were written above"),
    }
}

/// Rejects an output path that refers to the history or to another file of the run, even under a different name.
fn protect_input(args: &ExportArgs, run: Option<&Run>, store: &Store) -> Result<()> {
    let Some(output) = &args.output else { return Ok(()) };
    let mut inputs = vec![args.history.clone()];
    if let Some(run) = run {
        let files = run.load_without_history()?.files;
        inputs.extend(files.iter().map(|file| run.dir().join(&file.path).display().to_string()));
    }
    match inputs.iter().find(|input| is_history(output, input, store)) {
        Some(input) => Err(BadArgument(format!(
            "--output {} would overwrite {input}: choose another file",
            output.display()
        ))
        .into()),
        None => Ok(()),
    }
}

/// Warns if the exported history may get a different verdict: only JSON lines have a header for the history's metadata.
fn warn_of_losses(form: Exported, history: &History) {
    if matches!(form, Exported::Jsonl | Exported::Perfetto | Exported::Otlp) {
        return;
    }
    let form = name(form);
    if !history.has_real_time() {
        let how = match registry::fitting(&Facts::of(history)) {
            Ok(checker) => format!("squall check -c {}", checker.name),
            Err(_) => "serializable, sequential".to_owned(),
        };
        eprintln!(
            "warning  this history has no real-time order, and {form} cannot say so: a checker will take the order of \
             events for real time and may report false anomalies. Judge it by a model without real time ({how}), or \
             export it --to jsonl"
        );
    }
    if let Some(origin) = history.origin().filter(|_| ["edn", "json", "csv"].contains(&form.as_str())) {
        let flag = origin
            .model
            .as_ref()
            .map_or(format!("--workload {}", origin.workload), |model| format!("--model {model}"));
        eprintln!("judge it with squall check {flag}: {form} cannot name the run");
    }
    if let Some(initial) = history.initial().filter(|initial| !initial.is_null()) {
        eprintln!(
            "warning  {form} cannot hold the initial value {initial}: name it (squall check --initial), or \
             export --to jsonl"
        );
    }
}

fn load(args: &ExportArgs, file: &Path, run: Option<&Run>) -> Result<RunData> {
    let mut data = match run {
        Some(run) => run.load_without_history()?,
        None => RunData { id: args.history.clone(), ..RunData::default() },
    };
    data.history = read_file(run.map_or(file.to_owned(), Run::history_path))?.history;
    if let Some(run) = run {
        run.complete_history(&data.config, &mut data.history);
    }
    if let Some(key) = &args.key {
        let key = serde_json::from_str(key).unwrap_or_else(|_| Value::from(key.as_str()));
        let keys = export::keys(&data.history);
        if !keys.contains(&key) {
            let known: Vec<String> = keys.iter().take(20).map(Value::to_string).collect();
            let what = match known.as_slice() {
                [] => "the operations of this history have no keys".to_owned(),
                known => format!("no operation is on key {key}; there are {}", known.join(", ")),
            };
            return Err(BadArgument(format!("--key: {what}")).into());
        }
        data.history = export::only_key(&data.history, &key);
        // The verdict refers to events by index, and filtering has changed the indices.
        data.verdict = None;
    }
    Ok(data)
}

/// The wall-clock time of the history's time 0, in nanoseconds since 1970. Runs stored by earlier versions record only
/// their start-up time. For a file without a run, the modification time is taken as the end of the history.
fn began_ns(data: &RunData, path: &Path) -> u64 {
    let started_ns = data.config.zero_unix_ns().unwrap_or(data.config.started.unix_ms * 1_000_000);
    let written =
        || fs::metadata(path).and_then(|meta| meta.modified()).ok()?.duration_since(UNIX_EPOCH).ok();
    match started_ns {
        0 => written().map_or(0, |written| written.as_nanos() as u64).saturating_sub(data.history.end_ns()),
        started_ns => started_ns,
    }
}

/// Writes to the `--output` file, or to standard output.
fn to_output(args: &ExportArgs, write: impl FnOnce(&mut dyn Write) -> Result<()>) -> Result<Exit> {
    let written = match &args.output {
        Some(path) => {
            let file = File::create(path)
                .map_err(|error| BadArgument(format!("--output {}: {error}", path.display())))?;
            let mut out = BufWriter::new(file);
            write(&mut out).and_then(|()| Ok(out.flush()?))
        }
        None => {
            let mut out = BufWriter::new(io::stdout().lock());
            write(&mut out).and_then(|()| Ok(out.flush()?))
        }
    };
    match written {
        // A reader that closes the pipe early, such as `head`, is not an error.
        Err(error) if !is_broken_pipe(&error) => Err(error),
        _ => Ok(Exit::Valid),
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Writes a log for each key into a folder.
fn keep_logs(args: &ExportArgs, logs: &[(String, String)]) -> Result<Exit> {
    let Some(folder) = &args.output else {
        let keys: Vec<&str> = logs.iter().take(8).map(|(key, _)| key.as_str()).collect();
        let what = format!(
            "--to porcupine: a log holds one register, and this history has {} keys: --output FOLDER writes a \
             log for each, --key prints that of one ({}{})",
            logs.len(),
            keys.join(", "),
            if logs.len() > keys.len() { ", …" } else { "" }
        );
        return Err(BadArgument(what).into());
    };
    let names = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let is_log = |name: &String| name.starts_with("key_") && name.ends_with(".log");
    if let Some(old) = names.filter_map(|name| name.into_string().ok()).filter(is_log).min() {
        let what = format!(
            "--output {} holds logs of an earlier export ({old}): remove them, or name another folder",
            folder.display()
        );
        return Err(BadArgument(what).into());
    }
    let kept = fs::create_dir_all(folder).and_then(|()| {
        logs.iter()
            .enumerate()
            .try_for_each(|(nth, (_, log))| fs::write(folder.join(format!("key_{nth:03}.log")), log))
    });
    kept.map_err(|error| BadArgument(format!("--output {}: {error}", folder.display())))?;
    eprintln!("{} logs in {}", logs.len(), folder.display());
    Ok(Exit::Valid)
}

/// Sends traces to a collector, and prints how many spans were accepted.
async fn post(traces: Otlp, endpoint: &str) -> Result<Exit> {
    let wrong = |why: &dyn std::fmt::Display| {
        BadArgument(format!("--endpoint {endpoint}: {why}; a collector is named as http://127.0.0.1:4318"))
    };
    let mut url = reqwest::Url::parse(endpoint).map_err(|error| wrong(&error))?;
    if url.scheme() != "http" {
        return Err(wrong(&format!("squall speaks http only, not {}", url.scheme())).into());
    }
    if url.path() == "/" {
        url.set_path(TRACES);
    }
    let client = reqwest::Client::builder()
        .timeout(COLLECTOR_MAX)
        .redirect(reqwest::redirect::Policy::none())
        .build()?;
    let mut sent = 0;
    for request in traces {
        match send(&client, &url, &request).await {
            Ok(taken) => sent += taken,
            Err(error) => {
                eprintln!("error: {error:#}; {sent} spans were sent before");
                return Ok(Exit::Environment);
            }
        }
    }
    println!("{sent} spans sent to {url}");
    Ok(Exit::Valid)
}

/// Sends one request. Returns the number of its spans.
async fn send(client: &reqwest::Client, url: &reqwest::Url, request: &Value) -> Result<usize> {
    let answer =
        client.post(url.clone()).json(request).send().await.with_context(|| format!("cannot reach {url}"))?;
    let (status, text) = (answer.status(), answer.text().await.unwrap_or_default());
    ensure!(status.is_success(), "{url} answered {status}: {}", text.trim());
    // OTLP's JSON encodes 64-bit integers as strings, but some collectors write numbers.
    let said: Value = serde_json::from_str(&text).unwrap_or_default();
    let partial = &said["partialSuccess"];
    let rejected =
        partial["rejectedSpans"].as_u64().or_else(|| partial["rejectedSpans"].as_str()?.parse().ok());
    ensure!(rejected.unwrap_or(0) == 0, "{url} rejected spans: {partial}");
    Ok(request["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().map_or(0, Vec::len))
}

fn name(form: Exported) -> String {
    use clap::ValueEnum as _;
    form.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}
