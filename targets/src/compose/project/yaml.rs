//! Parses the YAML of a compose file, including merge keys, the tags `!reset` and `!override`, and variables.

use std::collections::{BTreeSet, HashMap};
use std::str::Chars;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value};
use yaml_rust2::Yaml;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::limits::Budget;
use super::variables::Variables;
use super::{scalars, spacing};

/// A YAML value whose aliases and merge keys are expanded, but whose variables are not.
#[derive(Clone)]
pub(super) struct Node {
    /// The tag without its prefix, or an empty string.
    tag: String,
    content: Content,
}

#[derive(Clone)]
enum Content {
    Scalar { text: String, is_plain: bool },
    List(Vec<Node>),
    Mapping(Vec<(String, Node)>),
}

/// The content of one YAML document, or of several that were merged.
#[derive(Default)]
pub(super) struct Model {
    pub(super) value: Value,
    /// The names of the services in the order of the files.
    pub(super) order: Vec<String>,
    /// The paths of the keys with `!reset` or `!override`, whose earlier values are discarded.
    pub(super) resets: Vec<Vec<String>>,
}

/// The documents of a file, without the empty ones.
pub(super) fn parse(text: &str, budget: &mut Budget) -> Result<Vec<Node>> {
    let text = &spacing::corrected(text.to_owned());
    budget.add_yaml(text)?;
    let (mut reader, mut documents) =
        (Reader { parser: Parser::new_from_str(text), anchors: HashMap::new() }, Vec::new());
    while let Some(document) = reader.node()? {
        match &document.content {
            Content::Mapping(entries) if is_manifest(entries) => bail!(
                "it is a manifest of Kubernetes, which squall cannot start: describe the services in a compose \
                 file, or deploy them and test them with --running"
            ),
            Content::Mapping(_) => documents.push(document),
            Content::Scalar { text, .. } if text.is_empty() => {}
            _ => bail!("it has no `services`"),
        }
    }
    Ok(documents)
}

/// Whether a document has the keys that every object of Kubernetes has.
fn is_manifest(entries: &[(String, Node)]) -> bool {
    ["apiVersion", "kind"].iter().all(|wanted| entries.iter().any(|(key, _)| key == wanted))
}

struct Reader<'a> {
    parser: Parser<Chars<'a>>,
    anchors: HashMap<usize, Node>,
}

impl Reader<'_> {
    /// The next value, or `None` at the end of a collection or of the text.
    fn node(&mut self) -> Result<Option<Node>> {
        let (content, anchor, tag) = loop {
            let (event, at) = self.parser.next_token()?;
            break match event {
                Event::Scalar(text, style, anchor, tag) => {
                    (Content::Scalar { text, is_plain: style == TScalarStyle::Plain }, anchor, tag)
                }
                Event::SequenceStart(anchor, tag) => (Content::List(self.nodes()?), anchor, tag),
                Event::MappingStart(anchor, tag) => {
                    let entries = mapping(self.nodes()?);
                    (Content::Mapping(entries.with_context(|| format!("line {}", at.line()))?), anchor, tag)
                }
                Event::Alias(anchor) => {
                    let node = self.anchors.get(&anchor).cloned();
                    return node
                        .with_context(|| format!("line {}: an alias contains itself", at.line()))
                        .map(Some);
                }
                Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => return Ok(None),
                _ => continue,
            };
        };
        let node = Node { tag: tag.map(|tag| tag.suffix).unwrap_or_default(), content };
        self.anchors.extend((anchor != 0).then(|| (anchor, node.clone())));
        Ok(Some(node))
    }

    fn nodes(&mut self) -> Result<Vec<Node>> {
        std::iter::from_fn(|| self.node().transpose()).collect()
    }
}

/// Pairs keys with values. A mapping's own keys take precedence over merged ones, and so do earlier merged ones.
fn mapping(nodes: Vec<Node>) -> Result<Vec<(String, Node)>> {
    let (mut nodes, mut keys) = (nodes.into_iter(), BTreeSet::new());
    let (mut own, mut sources, mut merged) = (Vec::new(), Vec::new(), Vec::new());
    while let Some((key, value)) = nodes.next().zip(nodes.next()) {
        let Content::Scalar { text: key, .. } = key.content else { bail!("a key is not a string") };
        ensure!(keys.insert(key.clone()), "the key {key} occurs twice in this mapping");
        match value.content {
            Content::List(all) if key == "<<" => sources = all,
            _ if key == "<<" => sources.push(value),
            _ => own.push((key, value)),
        }
    }
    for source in sources {
        let Content::Mapping(entries) = source.content else { bail!("<< merges only mappings") };
        merged.extend(entries.into_iter().filter(|(key, _)| keys.insert(key.clone())));
    }
    merged.extend(own);
    Ok(merged)
}

impl Node {
    fn entries(&self) -> &[(String, Node)] {
        if let Content::Mapping(entries) = &self.content { entries } else { &[] }
    }

    fn get(&self, key: &str) -> Option<&Node> {
        self.entries().iter().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    /// The top-level `name`, with its variables not yet replaced.
    pub(super) fn name(&self) -> Option<&str> {
        if let Content::Scalar { text, .. } = &self.get("name")?.content { Some(text) } else { None }
    }

    /// Replaces the variables of a document.
    pub(super) fn interpolate(&self, variables: &mut Variables) -> Result<Model> {
        let mut resets = Vec::new();
        let value = self.convert(variables, &mut Vec::new(), &mut resets)?;
        let services = self.get("services").map_or(&[][..], Node::entries);
        Ok(Model { value, order: services.iter().map(|(name, _)| name.clone()).collect(), resets })
    }

    fn convert(
        &self,
        variables: &mut Variables,
        path: &mut Vec<String>,
        resets: &mut Vec<Vec<String>>,
    ) -> Result<Value> {
        Ok(match &self.content {
            Content::Scalar { text, is_plain } => {
                // The tables of squall keep a version such as 3.10 as it is written.
                let is_kept =
                    path[0] == "x-squall" && matches!(Yaml::from_str(text), Yaml::Real(_) | Yaml::String(_));
                match scalars::typed(text).filter(|_| *is_plain && self.tag != "str" && !is_kept) {
                    Some(value) => value,
                    None => variables.fill(text, &[]).with_context(|| path.join("."))?.into(),
                }
            }
            Content::List(items) => {
                let items = items.iter().filter(|item| item.tag != "reset");
                items.map(|item| item.convert(variables, path, &mut Vec::new())).collect::<Result<_>>()?
            }
            Content::Mapping(entries) => {
                let mut map = Map::new();
                for (key, node) in entries {
                    path.push(key.clone());
                    resets.extend(["reset", "override"].contains(&node.tag.as_str()).then(|| path.clone()));
                    if node.tag != "reset" {
                        map.insert(key.clone(), node.convert(variables, path, resets)?);
                    }
                    path.pop();
                }
                map.into()
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn model(text: &str) -> Result<Model> {
        parse(text, &mut Budget::default())?[0].interpolate(&mut Variables::default())
    }

    #[test]
    fn merge_keys_yield_to_own_keys_and_services_keep_their_order() {
        let text =
            "x-a: &a {image: a, user: u}\nx-b: &b {user: v}\nservices:\n z: {image: z, <<: [*a, *b]}\n b: *b";
        let model = model(text).unwrap();
        assert_eq!(model.value["services"]["z"], json!({"image": "z", "user": "u"}));
        assert_eq!(model.order, ["z", "b"]);
    }

    #[test]
    fn quotes_tags_and_the_tables_of_squall_keep_a_number_as_written() {
        let model = model("a: [3.10, '3.10', !!str 3.10]\nx-squall: [3.10, 3]").unwrap();
        assert_eq!(model.value, json!({"a": ["3.1", "3.10", "3.10"], "x-squall": ["3.10", 3]}));
    }

    #[test]
    fn brackets_and_quotes_may_be_indented_freely() {
        let model = model("s:\n  a: [\n  é,\n'y'\n  ]# no\n  b: \"1\\\"\n2\"\n  c: 'it''s\n  3'\n").unwrap();
        assert_eq!(model.value["s"], json!({"a": ["é", "y"], "b": "1\" 2", "c": "it's 3"}));
    }

    #[test]
    fn a_repeated_key_and_a_recursive_alias_are_errors() {
        let error = |text| format!("{:#}", model(text).err().unwrap());
        assert!(error("a: 1\na: 2").contains("the key a occurs twice"));
        assert!(error("a: &a [*a]").contains("an alias contains itself"));
    }
}
