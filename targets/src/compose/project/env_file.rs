//! Parses env files as Compose does.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};

use super::limits;
use super::variables::{Values, Variables};

/// Reads the variables of one or more env files. A later definition replaces an earlier one.
pub(super) struct EnvReader<'a> {
    variables: &'a mut Variables,
    /// The service's `environment`, which values may use.
    environment: &'a Values,
    pub(super) found: Values,
}

impl<'a> EnvReader<'a> {
    pub(super) fn new(variables: &'a mut Variables, environment: &'a Values) -> EnvReader<'a> {
        EnvReader { variables, environment, found: Values::new() }
    }

    /// Adds the variables of these files to those of the project, unless they already have a value. Without a file,
    /// the `.env` in the project's folder is read, if there is one.
    pub(super) fn add_defaults(
        variables: &mut Variables,
        mut paths: Vec<PathBuf>,
        folder: &Path,
    ) -> Result<()> {
        paths.extend(Some(folder.join(".env")).filter(|it| paths.is_empty() && it.is_file()));
        let none = Values::new();
        let mut reader = EnvReader::new(variables, &none);
        paths.iter().try_for_each(|path| reader.read(path, None))?;
        let found = reader.found;
        variables.add_defaults(found);
        Ok(())
    }

    pub(super) fn read(&mut self, path: &Path, format: Option<&str>) -> Result<()> {
        let text = limits::read(path)?;
        let read = match format {
            None | Some("") => self.parse(&text),
            Some("raw") => self.parse_raw(&text),
            Some(other) => bail!("there is no format `{other}` of env files: the only one is `raw`"),
        };
        self.variables.in_files.extend(self.found.clone());
        read.with_context(|| path.display().to_string())
    }

    /// Parses the format of `docker run --env-file`, which has neither quotes nor interpolation.
    fn parse_raw(&mut self, text: &str) -> Result<()> {
        for line in text.lines().map(str::trim_start).filter(|it| !it.is_empty() && !it.starts_with('#')) {
            match line.split_once('=') {
                Some((name, value)) => drop(self.found.insert(name.to_owned(), value.to_owned())),
                None => self.inherit(line)?,
            }
        }
        Ok(())
    }

    fn parse(&mut self, text: &str) -> Result<()> {
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let line = || format!("line {}", text[..text.len() - rest.len()].matches('\n').count() + 1);
            rest = self.statement(rest).with_context(line)?.trim_start();
        }
        Ok(())
    }

    /// Parses a comment or a definition, and returns the text after it.
    fn statement<'t>(&mut self, text: &'t str) -> Result<&'t str> {
        if text.starts_with('#') {
            return Ok(split_line(text).1);
        }
        let text = text.strip_prefix("export").filter(|it| it.starts_with([' ', '\t'])).unwrap_or(text);
        let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
        let name = name.trim();
        if let Some(wrong) = name.chars().find(|&c| !c.is_alphanumeric() && !"_.-[]".contains(c)) {
            bail!("the name of a variable cannot contain {wrong:?}");
        }
        let Some(rest) = rest.strip_prefix(['=', ':']) else {
            self.inherit(name)?;
            return Ok(rest);
        };
        let rest = rest.trim_start_matches(|c: char| c.is_whitespace() && c != '\n');
        let mut fill = |text: &str| self.variables.fill_value(name, text, &[self.environment, &self.found]);
        let (value, rest) = match rest.chars().next() {
            Some('\'') => quoted(&rest[1..], '\'')?,
            Some('"') => {
                let (value, rest) = quoted(&rest[1..], '"')?;
                (fill(&unescaped(&value))?, rest)
            }
            _ => {
                let (line, rest) = split_line(rest);
                (fill(line.split(" #").next().unwrap_or_default().trim_end())?, rest)
            }
        };
        ensure!(!name.is_empty(), "a variable has no name");
        self.found.insert(name.to_owned(), value);
        Ok(rest)
    }

    /// Handles a name without a value, which passes on the project's variable.
    fn inherit(&mut self, name: &str) -> Result<()> {
        self.found.extend(self.variables.get(name)?.map(|value| (name.to_owned(), value)));
        Ok(())
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Splits a text at its closing quote. Only the escapes of that quote are resolved.
fn quoted(text: &str, quote: char) -> Result<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some(next) if next == quote => value.push(quote),
                next => value.extend(['\\'].into_iter().chain(next)),
            },
            _ if c == quote => return Ok((value, chars.as_str())),
            _ => value.push(c),
        }
    }
    bail!("a quote is not closed")
}

/// Resolves the escapes of a value in double quotes. `\$` becomes `$$`, because interpolation follows.
fn unescaped(text: &str) -> String {
    let (mut value, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        value.push_str(before);
        let octal = after.strip_prefix('0').and_then(|it| u8::from_str_radix(it.get(..3)?, 8).ok());
        let (replacement, length) = match (after.chars().next(), octal) {
            (_, Some(code)) => (char::from(code).to_string(), 4),
            (Some('$'), _) => ("$$".to_owned(), 1),
            (letter, _) => match letter.and_then(|letter| "abfnrtv\\".find(letter)) {
                Some(at) => ("\x07\x08\x0c\n\r\t\x0b\\"[at..=at].to_owned(), 1),
                None => ("\\".to_owned(), 0),
            },
        };
        value.push_str(&replacement);
        rest = &after[length..];
    }
    value + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Values> {
        let mut variables = Variables::new([("SHELL_VAR".into(), "shell".into())].into());
        let environment = [("OWN".into(), "own".into())].into();
        let mut reader = EnvReader::new(&mut variables, &environment);
        reader.parse(text).map(|()| reader.found)
    }

    #[test]
    fn values_have_quotes_escapes_and_comments() {
        for (text, value) in [
            ("# no\nexport A=$SHELL_VAR # why", "shell"),
            ("A=x#y\r\n", "x#y"),
            ("A = \nB=1", ""),
            ("A: value", "value"),
            (r"A='$OWN \t#' # it's", r"$OWN \t#"),
            (r"A='it\'s'", "it's"),
            (r#"A="pa\$word\t\"\\n\q\0101""#, "pa$word\t\"\\n\\qA"),
            ("A=\"two\nlines\"", "two\nlines"),
            ("B=1\nOWN=2\nSHELL_VAR=3\nA=$B ${OWN} $SHELL_VAR", "1 own shell"),
        ] {
            assert_eq!(parse(text).unwrap()["A"], value, "{text}");
        }
        assert_eq!(Vec::from_iter(parse("UNSET\nSHELL_VAR\n").unwrap().values()), ["shell"]);
    }

    #[test]
    fn an_error_names_the_line_but_not_the_value() {
        let error = |text| format!("{:#}", parse(text).unwrap_err());
        assert_eq!(error("A='1\n2'\nB=\"secret"), "line 3: a quote is not closed");
        assert!(!error("A=pass${word").contains("word") && !error("A=${pass word}").contains("word"));
        assert_eq!(error("\nA B=1"), "line 2: the name of a variable cannot contain ' '");
    }

    /// Regression: variables that double each other took all memory.
    #[test]
    fn values_have_a_limited_size() {
        let doubling = String::from_iter((0..60).map(|at| format!("V{}=$V{at}$V{at}\n", at + 1)));
        assert!(
            format!("{:#}", parse(&format!("V0=x\n{doubling}")).unwrap_err()).contains("more than 16 MiB")
        );
    }
}
