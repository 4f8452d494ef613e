//! Screens: heading, body and breadcrumbs, and the other possible results of a page request.

use maud::Html;

use super::browser::Response;
use super::call::{ApiCall, ApiError};

/// Sections of the navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NavSection {
    /// Secrets engines and their data.
    Secrets,
    /// Auth methods, users, tokens, leases.
    Access,
    /// Policies.
    Policies,
    /// Changes, and their undo.
    History,
    /// Wrapping, hashes, random bytes.
    Tools,
    /// The sites of a replication set.
    Sites,
    /// Nodes, seal, audit: reached from the menu `Status`.
    Status,
    /// No section.
    External,
}

/// Content of a page.
pub struct Screen {
    /// HTTP status.
    pub status: u16,
    /// Heading of the page.
    pub title: String,
    /// Navigation section.
    pub area: NavSection,
    /// Breadcrumbs: labels with links.
    pub way: Vec<(String, String)>,
    /// Buttons beside the heading.
    pub actions: Html,
    /// Content below the heading.
    pub body: Html,
    /// API calls with the same effect, shown as commands.
    pub calls: Vec<ApiCall>,
    /// Values of `Set-Cookie` headers.
    pub cookies: Vec<String>,
}

impl Screen {
    /// Creates a screen without buttons or breadcrumbs.
    pub fn new(area: NavSection, title: impl Into<String>, body: Html) -> Self {
        let (actions, title) = (maud::html! {}, title.into());
        Self { status: 200, title, area, way: Vec::new(), actions, body, calls: Vec::new(), cookies: Vec::new() }
    }
    /// Sets the buttons beside the heading.
    #[must_use]
    pub fn actions(self, actions: Html) -> Self {
        Self { actions, ..self }
    }
    /// Sets the breadcrumbs.
    #[must_use]
    pub fn breadcrumb(mut self, text: impl Into<String>, to: impl Into<String>) -> Self {
        self.way.push((text.into(), to.into()));
        self
    }
    /// Adds an API call, to be shown as a command.
    #[must_use]
    pub fn call(mut self, call: ApiCall) -> Self {
        self.calls.push(call);
        self
    }
}

/// Result of a page request.
pub enum ScreenOutcome {
    /// Complete screen.
    Screen(Screen),
    /// Part of a screen, which a script inserts.
    Part(Html),
    /// Redirect, with a message to show there, and cookies.
    Redirect { to: String, message: String, cookies: Vec<String> },
    /// Complete response.
    Raw(Response),
    /// API call whose response is sent to the browser.
    OfApi(ApiCall),
}

impl ScreenOutcome {
    /// Adds a cookie. Parts and responses of the API cannot have cookies.
    #[must_use]
    pub fn with_cookie(mut self, cookie: String) -> Self {
        match &mut self {
            Self::Screen(Screen { cookies, .. }) | Self::Redirect { cookies, .. } => cookies.push(cookie),
            Self::Raw(response) => response.headers.push(("set-cookie".to_owned(), cookie.into_bytes())),
            Self::Part(_) | Self::OfApi(_) => {}
        }
        self
    }
}

impl From<Screen> for ScreenOutcome {
    fn from(screen: Screen) -> Self {
        Self::Screen(screen)
    }
}

/// Error that prevents a screen from being shown.
#[derive(Debug)]
pub enum ScreenError {
    /// The API returned an error.
    Refused(ApiError),
    /// The page does not exist.
    NotFound,
}

impl From<ApiError> for ScreenError {
    fn from(error: ApiError) -> Self {
        Self::Refused(error)
    }
}
