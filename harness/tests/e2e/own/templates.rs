//! The templates of test programs.
