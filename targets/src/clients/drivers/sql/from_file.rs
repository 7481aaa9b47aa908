//! Runs the statements that a target file declares under `[client.sql]`.

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use squall_history::{CAS_MISMATCH, CLIENT_MISTAKE};
use squall_workloads::{Completion, Op};

use super::super::Purpose;
use super::super::declared::{Call, Returns, Statements, Syntax, Table, Template as _, undeclared};
use super::{Answer, Failure, Session, verb};

/// The file's statements for the op set of the run, if it has any.
pub(super) fn table(purpose: &Purpose) -> Option<Table<'_, Statements>> {
    Table::find(&purpose.declared.sql, &purpose.op_set, &purpose.run, &purpose.options)
}

/// The statements of `setup` or `clean`; none if the file does not declare it.
pub(super) fn hook(table: &Table<'_, Statements>, name: &str, syntax: Syntax) -> Result<Vec<String>> {
    Ok(table.call(name, &[])?.map(|call| filled(&call, syntax)).unwrap_or_default())
}

fn filled(call: &Call<'_, Statements>, syntax: Syntax) -> Vec<String> {
    call.template.texts().into_iter().map(|text| call.fill(text, syntax)).collect()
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
    let answer = run(session, &call, is_transaction).await?;
    let has_effect =
        if call.operation.returns == Returns::Swapped { has_swapped(&answer) } else { Some(true) };
    let is_mismatch = has_effect == Some(false);
    if is_transaction {
        session.query(if is_mismatch { "ROLLBACK" } else { "COMMIT" }).await?;
    }
    if is_mismatch {
        return Ok(Completion::fail(CAS_MISMATCH));
    }
    if has_effect.is_none() {
        return Ok(Completion::info(format!(
            "{CLIENT_MISTAKE}the last statement of `{}` returns neither a row count nor a value: end it with a query \
             for whether it has swapped",
            call.operation.name
        )));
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
        let answer = run(session, &call, true).await?;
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
async fn run<S: Session>(
    session: &mut S,
    call: &Call<'_, Statements>,
    is_transaction: bool,
) -> Result<Answer, Failure> {
    let mut answer = Answer::default();
    for statement in filled(call, S::SYNTAX) {
        // A procedure may commit before it raises an error. Only PostgreSQL prevents that, and only in a transaction.
        let may_commit = (S::IS_MYSQL || !is_transaction)
            && statement.split(';').any(|part| ["CALL", "DO"].contains(&verb(part, S::SYNTAX).as_str()));
        answer = match session.query(&statement).await {
            Err(Failure::Refused(why)) if may_commit => return Err(anyhow!(why).into()),
            result => result?,
        };
    }
    Ok(answer)
}

/// Whether a cas took effect: by the row count, or by the result for a query such as a function call. `None` if the
/// statement has neither, as with a procedure or a function that returns `void`.
fn has_swapped(answer: &Answer) -> Option<bool> {
    match (answer.changed, answer.first()) {
        (Some(rows), _) => Some(rows > 0),
        (None, _) if !answer.is_query => None,
        (None, Some("")) => None,
        (None, value) => Some(value.is_some_and(|text| !["f", "false", "0"].contains(&text))),
    }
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
