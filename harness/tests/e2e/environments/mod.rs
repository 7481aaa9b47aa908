//! Where nodes run: over ssh, in a virtual machine, in a cluster that is already running, or without namespaces.

mod abilities;
mod agent;
mod forbidden;
mod guest;
mod links;
mod login;
mod own_keys;
mod processes;
mod rights;
mod running;
mod sabotage;
mod ssh;
