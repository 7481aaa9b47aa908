//! The part of `squall_history::sentence!` that reads its template. A declarative macro cannot look into a string.

use proc_macro::{Delimiter, Group, Ident, Literal, TokenStream, TokenTree};

/// Turns `"{who} read {}" (value)` into `[&who, &" read ", &(value)]`.
///
/// The template is that of `format!`, except that arguments have neither names nor numbers.
#[proc_macro]
pub fn phrases(input: TokenStream) -> TokenStream {
    let mut arguments = input.into_iter();
    let template = literal(arguments.next());
    let source = template.to_string();
    let mut array = TokenStream::new();
    for piece in pieces(&source) {
        array.extend(code("&"));
        match piece {
            Piece::Words(words) => array.extend(code(&format!("\"{words}\""))),
            Piece::Placeholder { name, options } => {
                let value = match name {
                    "" => arguments.next().expect("the template has more placeholders than arguments"),
                    // With the template's span, the name means the caller's variable.
                    name => Ident::new(name, template.span()).into(),
                };
                array.extend(formatted(value, options));
            }
        }
        array.extend(code(","));
    }
    assert!(arguments.next().is_none(), "the template has fewer placeholders than arguments");
    TokenTree::from(Group::new(Delimiter::Bracket, array)).into()
}

/// A piece of a template, as it is spelled in the source.
enum Piece<'a> {
    Words(String),
    Placeholder { name: &'a str, options: &'a str },
}

/// Divides the source text of a string literal. Escapes stay as they are, for the compiler to read.
fn pieces(source: &str) -> Vec<Piece<'_>> {
    let inside = source.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let mut rest = inside.expect("the template must be an ordinary string literal");
    let mut pieces = Vec::new();
    let mut words = String::new();
    while let Some(next) = rest.chars().next() {
        if rest.starts_with("{{") || rest.starts_with("}}") {
            words.push(next);
            rest = &rest[2..];
        } else if next == '{' {
            let (placeholder, after) = rest[1..].split_once('}').expect("a placeholder lacks its `}`");
            let (name, options) = placeholder.split_once(':').unwrap_or((placeholder, ""));
            if !words.is_empty() {
                pieces.push(Piece::Words(std::mem::take(&mut words)));
            }
            pieces.push(Piece::Placeholder { name, options });
            rest = after;
        } else {
            let length = match next {
                '\\' if rest.starts_with("\\u{") => {
                    rest.find('}').expect("the compiler has read the escape") + 1
                }
                '\\' => 2,
                _ => next.len_utf8(),
            };
            words.push_str(&rest[..length]);
            rest = &rest[length..];
        }
    }
    if !words.is_empty() {
        pieces.push(Piece::Words(words));
    }
    pieces
}

/// The value itself, or its text if the placeholder has options such as `.3`.
fn formatted(value: TokenTree, options: &str) -> TokenStream {
    if options.is_empty() {
        return value.into();
    }
    let mut arguments = code(&format!("\"{{:{options}}}\","));
    arguments.extend([value]);
    let mut call = code("::std::format_args!");
    call.extend([TokenTree::from(Group::new(Delimiter::Parenthesis, arguments))]);
    call
}

fn literal(token: Option<TokenTree>) -> Literal {
    match token {
        Some(TokenTree::Literal(literal)) => literal,
        // A declarative macro wraps what it has matched in an invisible group.
        Some(TokenTree::Group(group)) => literal(group.stream().into_iter().next()),
        _ => panic!("the first argument must be a template"),
    }
}

fn code(source: &str) -> TokenStream {
    source.parse().expect("valid tokens")
}
