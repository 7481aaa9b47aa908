//! The pages of the run browser. Their HTML is static; they receive all data about runs as JSON.

use maud::{DOCTYPE, PreEscaped, html};
use serde::Serialize;

use crate::report::json_in_script;
use crate::{Trend, layout};

const POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'";
/// The report's style sheet, for colours and tables, followed by the run browser's additions.
const STYLES: [&str; 2] = [include_str!("../web/report/report.css"), include_str!("../web/site/site.css")];
const COMMON: &str = include_str!("../web/site/site.js");
const CHART: &str = include_str!("../web/site/chart.js");

/// A kind of page.
pub(super) struct Page {
    title: &'static str,
    body: &'static str,
    scripts: &'static [&'static str],
}

pub(super) const LIST: Page = Page {
    title: "Runs",
    body: include_str!("../web/site/list.html"),
    scripts: &[include_str!("../web/site/list.js")],
};
pub(super) const RUN: Page = Page {
    title: "Run",
    body: include_str!("../web/site/run.html"),
    scripts: &[CHART, include_str!("../web/site/run.js")],
};
pub(super) const COMPARE: Page = Page {
    title: "Compare",
    body: include_str!("../web/site/compare.html"),
    scripts: &[CHART, include_str!("../web/site/compare.js")],
};
pub(super) const TREND: Page = Page {
    title: "Trend",
    body: include_str!("../web/site/trend.html"),
    scripts: &[CHART, include_str!("../web/site/trend.js")],
};

/// Where a page is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// Served by a server that may change runs.
    Writable,
    /// Served by a read-only server.
    ReadOnly,
    /// In a file beside the runs, without a server.
    File,
}

impl Page {
    /// Renders the page with `data` embedded as JSON, escaped so that it cannot be parsed as markup.
    pub(super) fn render(&self, place: Place, data: &impl Serialize) -> String {
        let json = serde_json::to_string(data).map_or("null".to_owned(), |json| json_in_script(&json));
        let script = [&["(() => {", "\"use strict\";", COMMON], self.scripts, &["})();"]].concat().join("\n");
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head { (layout::head(self.title, POLICY, &STYLES)) }
                body data-file[place == Place::File] data-writable[place == Place::Writable] {
                    header.bar {
                        (layout::navigation(place != Place::File, self.title))
                        span.quiet #state role="status" {}
                    }
                    main { (PreEscaped(self.body)) }
                    script type="application/json" id="data" { (PreEscaped(json)) }
                    script { (PreEscaped(script)) }
                }
            }
        };
        page.into_string()
    }
}

impl Trend {
    /// A page with these trends, for a file in the folder of the runs: it links to their reports, and needs no server.
    pub fn page(trends: &[Trend]) -> String {
        TREND.render(Place::File, &trends)
    }
}
