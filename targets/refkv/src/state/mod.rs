//! The replicated state: a [`machine`] holds the [`store`] with its [`objects`], and each client's [`session`].

pub mod machine;
pub mod objects;
pub mod session;
pub mod store;
