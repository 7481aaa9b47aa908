//! Names SQL statements by their verb and their first table.

mod functions;
mod modes;

pub(super) use self::modes::{Isolation, Modes};
use crate::call::{Call, Effect};
use crate::content;
use crate::input::is_among;

/// Words that can come between a verb and its table.
const MODIFIERS: &str = "INTO FROM ONLY TABLE TABLES IGNORE LOW_PRIORITY HIGH_PRIORITY DELAYED QUICK IF NOT EXISTS OR \
                         REPLACE UNIQUE INDEX CONCURRENTLY TEMP TEMPORARY UNLOGGED MATERIALIZED VIEW SEQUENCE LATERAL \
                         SCHEMA DATABASE FUNCTION PROCEDURE TRIGGER TYPE EXTENSION";

/// The settings that choose the modes of later transactions.
const DEFAULT_MODES: &str =
    "default_transaction_isolation default_transaction_read_only default_transaction_deferrable";

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Dialect {
    Postgres,
    Mysql,
}

/// The meaning of a statement for its transaction.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    Begin,
    Commit,
    Rollback,
    /// It changes or locks rows.
    Locks,
    /// It changes or locks one row, so it holds no other while it waits.
    LocksRow,
    /// It reads a table.
    Reads,
    /// It sets something for all later transactions.
    SetsDefault,
    ResetsDefault,
    Other,
}

#[derive(Clone)]
pub(crate) struct Statement {
    pub(crate) call: Call,
    pub(super) role: Role,
    /// The modes that it chooses.
    pub(super) modes: Modes,
}

impl Statement {
    /// A statement whose text is not known.
    pub(super) fn unknown(name: &str) -> Vec<Statement> {
        vec![Statement { call: Call::new(Effect::Write, name), role: Role::Other, modes: Modes::default() }]
    }
}

pub(crate) fn parse(text: &[u8], dialect: Dialect) -> Vec<Statement> {
    let warning = content::warning(text);
    let parsed = |tokens: &[Token]| {
        let is_value = |pair: &&[Token]| pair[1].kind == Kind::Literal && !pair[0].is("$");
        let values = tokens.windows(2).filter(is_value).map(|pair| content::field(pair[1].text));
        let opening = content::joined([warning.clone()].into_iter().chain(values), ", ");
        let call = Call { opening, ..statement(tokens)? };
        let text = || Vec::from_iter(tokens.iter().flat_map(|token| token.text).copied());
        let modes = if tokens[0].is("BEGIN START SET") { Modes::named(&text()) } else { Modes::default() };
        Some(Statement { role: role(&call, tokens), modes, call })
    };
    tokens(text, dialect).split(|token| token.is(";")).filter_map(parsed).collect()
}

fn role(call: &Call, tokens: &[Token]) -> Role {
    let has = |words| tokens.iter().any(|token| token.is(words));
    let locks = |is_one_row| if is_one_row { Role::LocksRow } else { Role::Locks };
    match call.name.split_once(' ').unwrap_or((&call.name, "")) {
        ("DISCARD" | "RESET", _) if has("ALL default_transaction_isolation") => Role::ResetsDefault,
        ("BEGIN", _) => Role::Begin,
        ("COMMIT", "") => Role::Commit,
        ("ROLLBACK", "") if !has("TO") => Role::Rollback,
        ("SET", _) if has("CHARACTERISTICS") || has(DEFAULT_MODES) => Role::SetsDefault,
        ("INSERT" | "REPLACE" | "UPSERT" | "MERGE" | "UPDATE" | "DELETE" | "SELECT", _)
            if has("LOCKED NOWAIT") =>
        {
            Role::Reads
        }
        ("INSERT" | "REPLACE" | "UPSERT", _) => locks(has_one_value(tokens)),
        ("MERGE", _) => Role::Locks,
        ("UPDATE" | "DELETE", _) => locks(selects_by_id(tokens)),
        ("SELECT", object) if object.contains(" FOR ") => locks(selects_by_id(tokens)),
        ("SELECT", object) if has("FROM") && !object.starts_with("pg_") => Role::Reads,
        _ => Role::Other,
    }
}

/// Whether an INSERT has a single row of values.
fn has_one_value(tokens: &[Token]) -> bool {
    let joins_rows = |it: &[Token]| it[1].depth == 0 && it[0].is(")") && it[1].is(",") && it[2].is("(");
    !tokens.windows(3).any(joins_rows) && !tokens.iter().any(|token| token.is("SELECT"))
}

/// Whether the condition of a statement begins with `id =`, and allows no other rows.
fn selects_by_id(tokens: &[Token]) -> bool {
    let start = tokens.iter().position(|token| token.depth == 0 && token.is("WHERE"));
    let condition = &tokens[start.unwrap_or(tokens.len())..];
    let compared = condition.iter().skip(1).take_while(|token| token.is_name() || token.is("( ."));
    let is_by_id = match condition.get(compared.count()..) {
        Some([column, sign, ..]) => is_among(column.text, "id") && sign.is("="),
        _ => false,
    };
    is_by_id && !condition.iter().any(|token| token.is("OR ANY"))
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Word,
    QuotedName,
    Literal,
    Punctuation,
}

struct Token<'a> {
    kind: Kind,
    text: &'a [u8],
    /// The number of enclosing parentheses.
    depth: usize,
}

impl Token<'_> {
    /// Whether this is one of the space-separated keywords or punctuation marks.
    fn is(&self, list: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Punctuation) && is_among(self.text, list)
    }

    fn is_name(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::QuotedName)
    }
}

fn tokens(mut text: &[u8], dialect: Dialect) -> Vec<Token<'_>> {
    let is_mysql = dialect == Dialect::Mysql;
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || !byte.is_ascii();
    let (mut tokens, mut depth) = (Vec::new(), 0_usize);
    while let Some(first) = text.first() {
        let word_end = |start: usize| start + text[start..].iter().take_while(|byte| is_word(byte)).count();
        let after = |start: usize, end: &[u8]| {
            memchr::memmem::find(&text[start..], end).map_or(text.len(), |at| start + at + end.len())
        };
        let (kind, length) = match text {
            [b'-', b'-', ..] => (None, after(2, b"\n")),
            [b'#', ..] if is_mysql => (None, after(1, b"\n")),
            [b'/', b'*', ..] if is_mysql => (None, after(2, b"*/")),
            [b'/', b'*', ..] => (None, nested_comment_length(text)),
            [b'\'', ..] => (Some(Kind::Literal), quoted_length(text, is_mysql)),
            [b'e' | b'E', b'\'', ..] => (Some(Kind::Literal), 1 + quoted_length(&text[1..], true)),
            [b'"' | b'`', ..] => (Some(Kind::QuotedName), quoted_length(text, is_mysql && *first == b'"')),
            [b'$', ..] if !is_mysql && text.get(word_end(1)) == Some(&b'$') => {
                let tag = &text[..=word_end(1)];
                (Some(Kind::Literal), after(tag.len(), tag))
            }
            [b'0'..=b'9', ..] => (Some(Kind::Literal), word_end(0)),
            _ if is_word(first) => (Some(Kind::Word), word_end(0)),
            _ => (first.is_ascii_graphic().then_some(Kind::Punctuation), 1),
        };
        depth = depth.saturating_sub(usize::from(*first == b')'));
        let quote = usize::from(kind == Some(Kind::QuotedName));
        let content = text.get(quote..length - quote).unwrap_or_default();
        tokens.extend(kind.map(|kind| Token { kind, text: content, depth }));
        depth += usize::from(*first == b'(');
        text = &text[length..];
    }
    tokens
}

/// The length of the quoted text at the start of `text`. A doubled quote reads as two adjacent tokens.
fn quoted_length(text: &[u8], has_escapes: bool) -> usize {
    let mut at = 1;
    while text.get(at).is_some_and(|&byte| byte != text[0]) {
        at += if has_escapes && text[at] == b'\\' { 2 } else { 1 };
    }
    text.len().min(at + 1)
}

fn nested_comment_length(text: &[u8]) -> usize {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 && at < text.len() {
        (at, depth) = match text[at..] {
            [b'/', b'*', ..] => (at + 2, depth + 1),
            [b'*', b'/', ..] => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    at
}

fn statement(tokens: &[Token]) -> Option<Call> {
    let start = tokens.iter().position(|token| !token.is("("))?;
    let at = if tokens[start].is("WITH") { main_verb(tokens).unwrap_or(start) } else { start };
    let (first, rest) = (&tokens[at], &tokens[at + 1..]);
    if first.kind != Kind::Word || !first.text.iter().all(u8::is_ascii_alphabetic) {
        return Some(Call::new(Effect::Write, "QUERY"));
    }
    let upper = |token: &Token| String::from_utf8_lossy(token.text).to_ascii_uppercase();
    let verb = upper(first);
    let second = rest.first().filter(|token| token.kind == Kind::Word).map(upper).unwrap_or_default();
    Some(match (&*verb, &*second) {
        ("SELECT", _) => select(tokens, at),
        ("COMMIT" | "ROLLBACK", "PREPARED") | ("PREPARE", "TRANSACTION") | ("XA", _) => {
            Call::new(Effect::Write, format!("{verb} {second}"))
        }
        ("COMMIT" | "END", _) => Call::new(Effect::Write, "COMMIT"),
        ("BEGIN", _) | ("START", "TRANSACTION") => Call::new(Effect::Setup, "BEGIN"),
        ("ROLLBACK" | "ABORT", _) => Call::new(Effect::Setup, "ROLLBACK"),
        ("CREATE" | "ALTER" | "DROP", "USER" | "ROLE") => {
            Call::new(Effect::Write, format!("{verb} {second}"))
        }
        _ if first.is("SET RESET USE DISCARD DEALLOCATE PREPARE SAVEPOINT RELEASE LISTEN UNLISTEN CLOSE") => {
            Call::new(Effect::Setup, verb)
        }
        _ if first.is("SHOW DESCRIBE DESC EXPLAIN DECLARE FETCH MOVE VALUES TABLE") => {
            Call::new(Effect::Read, verb)
        }
        _ if first.is("INSERT REPLACE UPSERT MERGE UPDATE DELETE TRUNCATE COPY LOCK CALL EXECUTE NOTIFY")
            || first.is("CREATE ALTER DROP") =>
        {
            Call::new(Effect::Write, verb).on(object(rest).map_or(&[][..], |(name, _)| name))
        }
        _ => Call::new(Effect::Write, verb),
    })
}

/// The position of the verb that names a WITH statement: the outermost one that writes, or else the outermost SELECT.
fn main_verb(tokens: &[Token]) -> Option<usize> {
    let outermost = |verbs| {
        let is_verb = |&at: &usize| tokens[at].is(verbs) && tokens[at - 1].is("( )");
        (1..tokens.len()).filter(is_verb).min_by_key(|&at| tokens[at].depth)
    };
    outermost("INSERT UPDATE DELETE MERGE").or_else(|| outermost("SELECT"))
}

/// The last part of the qualified name at the start of `tokens`, and whether a parenthesis follows it.
fn object<'a>(tokens: &[Token<'a>]) -> Option<(&'a [u8], bool)> {
    let mut rest = &tokens[tokens.iter().position(|token| !token.is(MODIFIERS))?..];
    while rest.len() > 2 && rest[1].is(".") {
        rest = &rest[2..];
    }
    rest[0].is_name().then(|| (rest[0].text, rest.get(1).is_some_and(|token| token.is("("))))
}

/// Names the SELECT whose verb is at `verb`, after a function that may write if it has one.
fn select(tokens: &[Token], verb: usize) -> Call {
    if let Some(function) = functions::writing(tokens) {
        return Call::new(Effect::Write, "SELECT").on(function);
    }
    let query = query(tokens, verb);
    // Drivers read the catalog with many rare functions.
    let is_settled = query.effect == Effect::Write || query.name.starts_with("SELECT pg_");
    let Some(function) = functions::stored(tokens, verb).filter(|_| !is_settled) else { return query };
    Call {
        former: query.former,
        aliases: vec![query.name],
        ..Call::new(Effect::Write, "SELECT").on(function)
    }
}

/// Names that SELECT after its first table, or else after the function with which it begins.
fn query(tokens: &[Token], verb: usize) -> Call {
    // The FROM in `extract(day FROM date)` is deeper than the SELECT before it.
    let mut selects = Vec::new();
    let tables = tokens.iter().enumerate().skip(verb).filter_map(|(at, token)| {
        selects.truncate(selects.partition_point(|&depth| depth <= token.depth));
        if token.is("SELECT") {
            selects.push(token.depth);
        }
        let is_clause =
            token.is("FROM") && selects.last() == Some(&token.depth) && !tokens[at - 1].is("DISTINCT");
        is_clause.then(|| Some((token.depth, object(&tokens[at + 1..])?)))?
    });
    let table = tables.min_by_key(|(depth, _)| *depth).map(|(_, table)| table);
    let function = || object(&tokens[verb + 1..]).filter(|(_, is_function)| *is_function);
    let Some((name, _)) = table.or_else(function) else {
        return Call::new(Effect::Setup, "SELECT");
    };
    let lock = tokens.windows(2).find_map(|pair| match pair {
        [a, b] if a.is("FOR") && b.is("UPDATE NO") => Some(" FOR UPDATE"),
        [a, b] if a.is("FOR IN") && b.is("SHARE KEY") => Some(" FOR SHARE"),
        _ => None,
    });
    let effect = if lock.is_some() { Effect::Write } else { Effect::Read };
    Call::new(effect, "SELECT").on(name).with(lock.unwrap_or_default())
}
