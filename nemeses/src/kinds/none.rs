//! No fault at all.

use anyhow::Result;
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use squall_history::{Effects, Receipt};

use crate::entry::Entry;
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Plan, Scene};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "none",
    about: "Breaks nothing.",
    ops: ("", ""),
    parameters: &[],
    receipt: "nothing",
    mechanism: "nothing",
    heals: "nothing to heal",
    build: |_, _| Ok(None),
};

/// A nemesis that injects no fault, and says so in its receipts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Noop;

#[async_trait]
impl Nemesis for Noop {
    fn fault(&self) -> &str {
        "noop"
    }

    fn effects(&self) -> Effects {
        Effects::empty()
    }

    async fn plan(&mut self, _: &Injection, _: &Scene<'_>, _: &mut ChaCha8Rng) -> Result<Plan> {
        Ok(Plan { what: "nothing".to_owned(), nodes: Vec::new(), args: Value::Null })
    }

    async fn inject(&mut self, _: &Plan, _: &Scene<'_>) -> Result<Receipt> {
        Ok(Receipt::unconfirmed("nothing was done"))
    }

    async fn heal(&mut self, _: &Scene<'_>) -> Result<Receipt> {
        Ok(Receipt::unconfirmed("nothing was done"))
    }
}
