//! Pages of listings: the request fields `after` and `limit`.
//!
//! An endpoint that declares these fields selects its page itself. For all others, the core cuts the page out of the reply, so a handler
//! may return more names than the page has.

use serde_json::{Map, Value};

use super::{Body, Call, EngineError, Field, FieldType, Page, Reply, Storage};

/// The fields that select a page.
pub const PAGE_FIELDS: &[Field] = &[
    Field::new("after", FieldType::Text, "Lists only names after this one."),
    Field::new("limit", FieldType::Integer, "The maximum number of names. Default: all."),
];

impl Call<'_> {
    /// Returns the requested page; by default, all names.
    ///
    /// # Errors
    /// If a field is invalid.
    pub fn page(&self) -> Result<Page, EngineError> {
        let after = self.data().text("after")?.filter(|after| !after.is_empty());
        let limit = self.data().integer("limit")?.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
        Ok(Page { after, limit: limit.unwrap_or(usize::MAX) })
    }

    /// Replies with the requested page of the names in `folder`.
    ///
    /// # Errors
    /// If a field is invalid, or storage cannot be read.
    pub fn list(&self, storage: &mut Storage<'_>, folder: &str) -> Result<Reply, EngineError> {
        Ok(Reply::keys(storage.list(folder, &self.page()?)?))
    }
}

impl Reply {
    /// Creates a listing with details for each name; 404 if it is empty.
    pub fn key_info(key_info: Map<String, Value>) -> Self {
        if key_info.is_empty() {
            return Self::not_found();
        }
        let keys = key_info.keys().map(String::as_str).collect();
        Self::data(Map::from_iter([("keys".to_owned(), keys), ("key_info".to_owned(), Value::Object(key_info))]))
    }

    /// Reduces a listing to `page`, in byte order.
    #[must_use]
    pub fn into_page(mut self, page: &Page) -> Self {
        if page.is_all() {
            return self;
        }
        let Body::Data(data) = &mut self.body else { return self };
        let Some(Value::Array(keys)) = data.get("keys") else { return self };
        let is_after = |name: &&str| Some(*name) > page.after.as_deref();
        let mut names: Vec<String> = keys.iter().filter_map(Value::as_str).filter(is_after).map(str::to_owned).collect();
        names.sort_unstable();
        names.truncate(page.limit);
        if names.is_empty() {
            return Self::not_found();
        }
        if let Some(Value::Object(key_info)) = data.get_mut("key_info") {
            key_info.retain(|name, _| names.binary_search(name).is_ok());
        }
        data.insert("keys".to_owned(), names.into());
        self
    }
}
