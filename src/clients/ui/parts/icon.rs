//! Icons, drawn as lines in the colour of the text. They accompany a label and never replace it.

use maud::{Html, html};

/// Icon to draw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Icon {
    Box,
    Copy,
    Folder,
    Key,
    Terminal,
    Person,
    Engine,
}

/// Renders an icon as SVG.
pub fn icon(of: Icon) -> Html {
    let path = match of {
        Icon::Box => "M3 7l7-4 7 4v7l-7 4-7-4zM3 7l7 4 7-4M10 11v7",
        Icon::Copy => "M7 7h9v10H7zM4 13V3h9",
        Icon::Folder => "M2.5 5.5h5l2 2h8v8.500h-15z",
        Icon::Key => "M12.500 3.500a4 4 0 1 1-2.800 6.900L4 16H2.500v-2.500h2V12h1.700l2.500-2.500a4 4 0 0 1 3.800-6zM13.500 6.500h.01",
        Icon::Terminal => "M3 4h14v12H3zM6 8l2.500 2L6 12M10.500 12.500H14",
        Icon::Person => "M10 10a3.500 3.500 0 1 0 0-7 3.500 3.500 0 0 0 0 7zM3.500 17c.500-3.500 3-5 6.500-5s6 1.500 6.500 5",
        Icon::Engine => "M4 4h12v5H4zM4 11h12v5H4zM6.500 6.500h.01M6.500 13.500h.01",
    };
    html! {
        svg.icon viewBox="0 0 20 20" aria-hidden="true" focusable="false" {
            path d=(path) fill="none" stroke="currentColor" stroke-width="1.5" stroke-linecap="round" stroke-linejoin="round" {}
        }
    }
}
