//! Finds the functions in a SELECT that may change something.
//!
//! The text of a statement does not show what a stored function does, so every function that is not built in may write.

use super::{Kind, Token};
use crate::input::is_among;

/// Built-in functions that change something, besides those for advisory locks.
const WRITING: &str =
    "pg_notify pg_logical_emit_message nextval setval get_lock release_lock release_all_locks";

/// Keywords after which an expression or a table begins.
const OPENERS: &str = "SELECT DISTINCT ALL FROM JOIN LATERAL CASE WHEN THEN ELSE AND OR NOT";

/// Keywords that a parenthesis can follow at the start of an expression or a table.
const KEYWORDS: &str = "SELECT DISTINCT DISTINCTROW ALL ANY SOME FROM LATERAL ONLY VALUES CASE WHEN NOT EXISTS \
                        ARRAY ROW IN LIKE ILIKE BETWEEN BINARY INTERVAL MATERIALIZED ON WHERE UNION";

/// Families of built-in functions, and those of PostGIS.
const PREFIXES: [&str; 12] =
    ["pg_", "json_", "jsonb_", "array_", "regexp_", "to_", "ts_", "st_", "bit_", "regr_", "xml", "uuid_"];

/// The other usual functions of PostgreSQL and MySQL that change nothing beyond the session.
const READING: &str = "count sum min max avg coalesce cast convert nullif ifnull isnull if greatest least every \
    bool_and bool_or string_agg group_concat any_value stddev stddev_pop stddev_samp variance var_pop var_samp corr \
    mode percentile_cont percentile_disc grouping row_number rank dense_rank percent_rank cume_dist ntile lag lead \
    first_value last_value nth_value unnest generate_series generate_subscripts cardinality row_to_json \
    now clock_timestamp statement_timestamp transaction_timestamp current_timestamp current_time current_date \
    localtimestamp localtime sysdate curdate curtime utc_timestamp utc_date unix_timestamp from_unixtime extract age \
    date time timestamp timezone date_trunc date_part date_bin date_add date_sub date_format datediff timediff \
    timestampadd timestampdiff adddate subdate str_to_date convert_tz year quarter month week day dayofweek weekday \
    hour minute second last_day make_date make_time make_interval make_timestamp make_timestamptz justify_interval \
    daterange tsrange tstzrange int4range int8range numrange isempty \
    lower upper lcase ucase initcap length char_length character_length octet_length concat concat_ws format left \
    right lpad rpad trim btrim ltrim rtrim substr substring substring_index split_part position strpos locate instr \
    overlay replace translate repeat reverse starts_with ascii chr char field find_in_set string_to_array quote \
    quote_ident quote_literal quote_nullable encode decode hex unhex convert_from convert_to md5 sha1 sha2 sha256 \
    crc32 hashtext hashtextextended digest crypt gen_salt unaccent similarity match plainto_tsquery \
    phraseto_tsquery websearch_to_tsquery setweight gen_random_uuid uuid uuidv4 uuidv7 bin_to_uuid host inet_aton \
    inet_ntoa abs sign ceil ceiling floor round trunc truncate mod div pow power sqrt exp ln log log10 pi sin cos tan \
    asin acos atan atan2 radians degrees random rand width_bucket num_nulls num_nonnulls point \
    version database schema user current_user current_schema current_schemas current_database current_setting \
    set_config connection_id inet_server_addr inet_server_port last_insert_id found_rows row_count currval lastval \
    txid_current txid_current_snapshot format_type obj_description col_description has_table_privilege \
    has_schema_privilege is_free_lock is_used_lock sleep";

fn starts_with(name: &[u8], prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}

/// The first built-in function that changes something.
pub(super) fn writing<'a>(tokens: &[Token<'a>]) -> Option<&'a [u8]> {
    let calls = tokens.windows(2).filter(|pair| pair[0].is_name() && pair[1].is("("));
    calls.map(|pair| pair[0].text).find(|name| {
        is_among(name, WRITING) || starts_with(name, "pg_advisory_") || starts_with(name, "pg_try_advisory_")
    })
}

/// The first stored function among the results and the tables of the SELECT whose verb is at `verb`. A function in a
/// condition or an order is taken to read, because the server may call it any number of times.
pub(super) fn stored<'a>(tokens: &[Token<'a>], verb: usize) -> Option<&'a [u8]> {
    // The depth of the condition or the order that the token is in.
    let mut condition = None;
    for (at, token) in tokens.iter().enumerate() {
        condition
            .take_if(|depth| token.depth < *depth || token.depth == *depth && token.is("SELECT FROM JOIN"));
        if condition.is_none() && token.is("WHERE ON HAVING GROUP ORDER") {
            condition = Some(token.depth);
        }
        // In `WITH a(b) AS …`, the parentheses list columns.
        let names_query = at < verb && token.depth <= tokens[verb].depth;
        let is_called = token.is_name() && tokens.get(at + 1).is_some_and(|next| next.is("("));
        if is_called && condition.is_none() && !names_query && is_stored(token, &tokens[..at]) {
            return Some(token.text);
        }
    }
    None
}

/// Whether a name that a parenthesis follows is that of a stored function.
fn is_stored(name: &Token, before: &[Token]) -> bool {
    let (schema, before) = match before {
        [earlier @ .., schema, dot] if dot.is(".") => (Some(schema.text), earlier),
        _ => (None, before),
    };
    // Elsewhere it is a type, an alias or a keyword: `a::numeric(9)`, `(…) b(c)`, `OVER (…)`.
    let begins_expression =
        before.last().is_some_and(|it| it.kind == Kind::Punctuation && !it.is(") ] :") || it.is(OPENERS));
    let is_built_in = match schema {
        Some(schema) => is_among(schema, "pg_catalog information_schema"),
        None => {
            name.is(KEYWORDS)
                || PREFIXES.iter().any(|prefix| starts_with(name.text, prefix))
                || is_among(name.text, READING)
        }
    };
    begins_expression && !is_built_in
}
