//! Runs the statements that a target file declares under `[client.sql]`.

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_workloads::{Completion, Op};

use super::super::Purpose;
use super::super::declared::{Call, Returns, Statements, Table, Template as _, undeclared};
use super::{Answer, Failure, Session};

/// The file's statements for the op set of the run, if it has any.
pub(super) fn table(purpose: &Purpose) -> Option<Table<'_, Statements>> {
    Table::find(&purpose.declared.sql, &purpose.op_set, &purpose.run, &purpose.options)
}

/// The statements of `setup` or `clean`; none if the file does not declare it.
pub(super) fn hook(table: &Table<'_, Statements>, name: &str) -> Result<Vec<String>> {
    Ok(table.call(name, &[])?.as_ref().map(filled).unwrap_or_default())
}

fn filled(call: &Call<'_, Statements>) -> Vec<String> {
    call.template.texts().into_iter().map(|text| call.fill(text)).collect()
}

/// Performs an operation. Several statements run as one transaction.
pub(super) async fn perform<S: Session>(
    session: &mut S,
    table: &Table<'_, Statements>,
    op: &Op,
) -> Result<Completion, Failure> {
    if let ("txn", Value::Array(mops)) = (&*op.f, &op.value) {
        return transaction(session, table, mops).await;
    }
    let Some(call) = table.call_for(op)? else { return Ok(undeclared(op)) };
    let is_transaction = call.template.texts().len() > 1;
    if is_transaction {
        session.query("BEGIN").await?;
    }
    let answer = run(session, &call).await?;
    let is_mismatch = call.operation.returns == Returns::Swapped && !has_swapped(&call, &answer);
    if is_transaction {
        session.query(if is_mismatch { "ROLLBACK" } else { "COMMIT" }).await?;
    }
    if is_mismatch {
        return Ok(Completion::fail(CAS_MISMATCH));
    }
    Ok(call.completion(op, found(&call, &answer)?)?)
}

async fn transaction<S: Session>(
    session: &mut S,
    table: &Table<'_, Statements>,
    mops: &[Value],
) -> Result<Completion, Failure> {
    session.query("BEGIN").await?;
    let mut done = Vec::with_capacity(mops.len());
    for mop in mops {
        let f = mop[0].as_str().filter(|f| ["r", "w", "append"].contains(f)).unwrap_or_default();
        let call = table.call(f, &[&mop[1], &mop[2]])?;
        let call = call.ok_or_else(|| anyhow!("the target file has no statement for {mop}"))?;
        let answer = run(session, &call).await?;
        done.push(if f == "r" {
            json!([f, mop[1], call.result(found(&call, &answer)?)?])
        } else {
            mop.clone()
        });
    }
    session.query("COMMIT").await?;
    Ok(Completion::value(done))
}

/// Runs the statements of a call, and returns the answer to the last one.
async fn run<S: Session>(session: &mut S, call: &Call<'_, Statements>) -> Result<Answer, Failure> {
    let mut answer = Answer::default();
    for statement in filled(call) {
        answer = session.query(&statement).await?;
    }
    Ok(answer)
}

/// Whether a cas took effect: by the row count, or by the result for a query such as a function call.
fn has_swapped(call: &Call<'_, Statements>, answer: &Answer) -> bool {
    let last = call.template.texts().last().map(|text| text.trim_start().to_lowercase()).unwrap_or_default();
    if answer.rows.is_empty() || ["update", "insert", "merge"].iter().any(|verb| last.starts_with(verb)) {
        return answer.changed > 0;
    }
    answer.rows[0].first().and_then(Option::as_deref).is_some_and(|text| !["f", "false", "0"].contains(&text))
}

/// The value in the first column. The elements of a list are in separate rows, in an array, or separated by commas.
fn found(call: &Call<'_, Statements>, answer: &Answer) -> Result<Value> {
    let column = answer.rows.iter().filter_map(|row| row.first()?.as_deref());
    match (call.operation.returns, answer.rows.len()) {
        (Returns::Nothing | Returns::Swapped, _) => Ok(Value::Null),
        (Returns::List, _) => Ok(column
            .flat_map(|text| text.trim_matches(['{', '}', '[', ']']).split(','))
            .map(|text| text.trim().trim_matches('"'))
            .filter(|text| !text.is_empty())
            .collect()),
        (_, 0 | 1) => Ok(answer.first().into()),
        (_, rows) => Err(anyhow!("`{}` returned {rows} rows instead of at most one", call.operation.name)),
    }
}
