//! The parts that the pages of the run browser and the pages of hunts have in common.

use maud::{Markup, PreEscaped, html};

/// The path and title of each page in the navigation bar.
const NAVIGATION: [(&str, &str); 3] = [("/", "Runs"), ("/hunts", "Hunts"), ("/trend", "Trend")];

/// The contents of `<head>`, with a content security policy and inline styles.
pub(crate) fn head(title: &str, policy: &str, styles: &[&str]) -> Markup {
    html! {
        meta charset="utf-8";
        meta name="viewport" content="width=device-width, initial-scale=1";
        meta name="color-scheme" content="light dark";
        meta http-equiv="Content-Security-Policy" content=(policy);
        title { (title) " · squall" }
        style { (PreEscaped(styles.concat())) }
    }
}

/// The left part of the navigation bar. A served page links to the other pages and highlights the one titled `current`.
pub(crate) fn navigation(is_served: bool, current: &str) -> Markup {
    html! {
        @if is_served {
            a.brand href="/" { "squall" }
            nav aria-label="Pages" {
                @for (path, title) in NAVIGATION {
                    a href=(path) aria-current=[(title == current).then_some("page")] { (title) }
                }
            }
        } @else {
            span.brand { "squall" }
        }
    }
}
