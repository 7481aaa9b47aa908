//! One flag of a test: its names, its help, and the field of a [`TestSpec`] that it sets.

use std::ffi::{OsStr, OsString};

use clap::builder::{OsStringValueParser, PossibleValuesParser, TypedValueParser as _};
use clap::{Arg, ArgAction, ValueHint};

use super::TestSpec;

/// The groups of flags, in the order of the help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    System,
    Clients,
    Faults,
    Verdict,
    Debugging,
    Nodes,
    /// The flags that have no effect on local nodes.
    Machines,
    Running,
    Maelstrom,
}

impl Group {
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Group::System => "System",
            Group::Clients => "Clients",
            Group::Faults => "Faults",
            Group::Verdict => "Verdict",
            Group::Debugging => "Repeating and debugging",
            Group::Nodes => "Nodes",
            Group::Machines => "Nodes on other machines",
            Group::Running => "A cluster that is already running",
            Group::Maelstrom => "Nodes written for Maelstrom",
        }
    }
}

/// How a value is parsed and printed.
pub(super) struct Syntax<T>(pub(super) fn(&OsStr) -> Result<T, String>, pub(super) fn(&T) -> String);

impl<T> Syntax<T> {
    pub(super) fn set(&self, slot: &mut impl Slot<T>, text: &OsStr) -> Result<(), String> {
        self.0(text).map(|value| slot.put(value))
    }

    pub(super) fn get(&self, slot: &impl Slot<T>) -> Vec<String> {
        slot.values().iter().map(self.1).collect()
    }
}

/// A value as text. Only a path may be other than UTF-8.
pub(super) fn utf8(value: &OsStr) -> Result<&str, String> {
    value.to_str().ok_or_else(|| "must be UTF-8".to_owned())
}

/// A field that holds one value, at most one, or a list.
pub(super) trait Slot<T> {
    fn put(&mut self, value: T);
    fn values(&self) -> &[T];
}

impl<T> Slot<T> for T {
    fn put(&mut self, value: T) {
        *self = value;
    }

    fn values(&self) -> &[T] {
        std::slice::from_ref(self)
    }
}

impl<T> Slot<T> for Option<T> {
    fn put(&mut self, value: T) {
        *self = Some(value);
    }

    fn values(&self) -> &[T] {
        self.as_slice()
    }
}

impl<T> Slot<T> for Vec<T> {
    fn put(&mut self, value: T) {
        self.push(value);
    }

    fn values(&self) -> &[T] {
        self
    }
}

/// Access to a field of a spec as text.
pub(super) struct Field {
    pub(super) set: fn(&mut TestSpec, &OsStr) -> Result<(), String>,
    pub(super) get: fn(&TestSpec) -> Vec<String>,
}

/// The [`Field`] at this path of a spec, with this [`Syntax`].
macro_rules! field {
    ($($name:ident).+, $syntax:expr) => {
        Field { set: |spec, text| $syntax.set(&mut spec.$($name).+, text), get: |spec| $syntax.get(&spec.$($name).+) }
    };
}
pub(super) use field;

/// How many values a flag takes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Arity {
    Switch,
    One,
    /// Each use of the flag adds a value.
    Repeated,
    /// Each use of the flag adds values that are separated by commas.
    List,
}

/// A flag of `squall test`.
pub(crate) struct Flag {
    pub(crate) group: Group,
    pub(crate) name: &'static str,
    pub(super) short: Option<char>,
    /// The name that Maelstrom has for the flag.
    pub(super) alias: Option<&'static str>,
    /// The placeholder of the value, or its choices in lower case, as in `local|ssh`.
    value_name: &'static str,
    arity: Arity,
    /// Whether the variable `SQUALL_<NAME>` sets the flag, too.
    has_variable: bool,
    help: &'static str,
    field: Field,
}

impl Flag {
    pub(super) const fn new(
        group: Group,
        name: &'static str,
        value_name: &'static str,
        field: Field,
    ) -> Flag {
        let (short, alias) = (None, None);
        Flag { group, name, short, alias, value_name, arity: Arity::One, has_variable: true, help: "", field }
    }

    pub(super) const fn switch(group: Group, name: &'static str, field: Field) -> Flag {
        Flag { arity: Arity::Switch, ..Flag::new(group, name, "", field) }
    }

    pub(super) const fn short(self, short: char) -> Flag {
        Flag { short: Some(short), ..self }
    }

    pub(super) const fn alias(self, alias: &'static str) -> Flag {
        Flag { alias: Some(alias), ..self }
    }

    /// A variable has only one value, so such a flag has none.
    pub(super) const fn repeated(self) -> Flag {
        Flag { arity: Arity::Repeated, ..self.without_variable() }
    }

    pub(super) const fn list(self) -> Flag {
        Flag { arity: Arity::List, ..self }
    }

    pub(super) const fn without_variable(self) -> Flag {
        Flag { has_variable: false, ..self }
    }

    pub(super) const fn help(self, help: &'static str) -> Flag {
        Flag { help, ..self }
    }

    pub(super) fn is_switch(&self) -> bool {
        self.arity == Arity::Switch
    }

    /// The name by which clap identifies the flag.
    pub(crate) fn id(&self) -> String {
        self.name.replace('-', "_")
    }

    /// Applies one use of the flag. The error says how the value is written.
    pub(crate) fn set(&self, spec: &mut TestSpec, text: &OsStr) -> Result<(), String> {
        match self.arity {
            Arity::List => utf8(text)?.split(',').try_for_each(|item| (self.field.set)(spec, item.as_ref())),
            _ => (self.field.set)(spec, text),
        }
    }

    /// The value of each use of the flag that gives this spec.
    pub(crate) fn values(&self, spec: &TestSpec) -> Vec<String> {
        let values = (self.field.get)(spec);
        if self.arity == Arity::List && !values.is_empty() { vec![values.join(",")] } else { values }
    }

    /// The flag on the command line. Its values stay text, once they are known to parse.
    pub(crate) fn arg(&'static self, default: &TestSpec) -> Arg {
        let arg = Arg::new(self.id()).long(self.name).short(self.short).alias(self.alias);
        let mut arg = arg.help(self.help).help_heading(self.group.heading());
        if self.has_variable {
            arg = arg.env(format!("SQUALL_{}", self.id().to_uppercase()));
        }
        let action = match self.arity {
            Arity::Switch => return arg.action(ArgAction::SetTrue),
            Arity::One => ArgAction::Set,
            Arity::Repeated | Arity::List => ArgAction::Append,
        };
        let arg = arg.action(action).value_name(self.value_name).default_values(self.values(default));
        if self.value_name.starts_with(char::is_lowercase) {
            return arg
                .value_parser(PossibleValuesParser::new(self.value_name.split('|')))
                .hide_possible_values(true);
        }
        let check = |text: OsString| self.set(&mut TestSpec::default(), &text).map(|()| text);
        let is_path = matches!(self.value_name, "FILE" | "DIR");
        let arg = arg.value_hint(if is_path { ValueHint::AnyPath } else { ValueHint::Unknown });
        arg.value_parser(OsStringValueParser::new().try_map(check))
    }
}
