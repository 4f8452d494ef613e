//! Objects with a name, such as roles and connections: each is one row, with endpoints to list, read, write and delete it.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::name_in_path;
use crate::{BarrierError, Call, EngineError, Reply, Storage};
use coffer_types::fields_of;

/// Object that is stored as one row. The provided methods are handlers for an endpoint table: `SyncHandler(Role::read)`.
pub trait StoredObject: Serialize + DeserializeOwned {
    /// Prefix of the rows, such as `role/`.
    const PREFIX: &'static str;

    /// Returns the name in the request's path.
    ///
    /// # Errors
    /// If the name is invalid.
    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        name_in_path(call, "name").map(str::to_owned)
    }

    /// Returns the fields of the object for a response.
    fn to_response_data(&self) -> Map<String, Value> {
        fields_of(self)
    }

    /// Returns the row of the object `name`.
    fn row(name: &str) -> String {
        [Self::PREFIX, name].concat()
    }

    /// Loads the object `name`.
    ///
    /// # Errors
    /// If storage fails.
    fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&Self::row(name))
    }

    /// Existence check: reports whether the object in the request's path exists.
    ///
    /// # Errors
    /// If the name is invalid.
    fn exists<E>(_: &E, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        Ok(storage.exists(&Self::row(&Self::name(call)?))?)
    }

    /// Lists the names of all objects.
    ///
    /// # Errors
    /// If storage fails.
    fn list<E>(_: &E, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        call.list(storage, Self::PREFIX)
    }

    /// Lists the names in the folder `path` of the request, for objects whose names may contain slashes.
    ///
    /// # Errors
    /// If storage fails.
    fn list_folder<E>(_: &E, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let folder = call.captures.get("path").trim_end_matches('/').to_lowercase();
        call.list(storage, &[Self::PREFIX, &folder, if folder.is_empty() { "" } else { "/" }].concat())
    }

    /// Returns the object in the request's path.
    ///
    /// # Errors
    /// If the name is invalid.
    fn read<E>(_: &E, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let object = Self::load(storage, &Self::name(call)?)?;
        Ok(object.map_or_else(Reply::not_found, |object| Reply::data(object.to_response_data())))
    }

    /// Deletes the object in the request's path. Leases that were issued with it stay valid.
    ///
    /// # Errors
    /// If the name is invalid.
    fn delete<E>(_: &E, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        storage.delete(&Self::row(&Self::name(call)?));
        Ok(Reply::empty())
    }
}

/// Stored object whose content follows from the fields of a write request.
pub trait FromRequest: StoredObject {
    /// Returns the object that a request creates, or changes if it is `existing`.
    ///
    /// # Errors
    /// If a field is invalid.
    fn from_request(existing: Option<Self>, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Self, EngineError>;

    /// Creates or changes the object in the request's path.
    ///
    /// # Errors
    /// If the name or a field is invalid.
    fn write<E>(_: &E, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let name = Self::name(call)?;
        let existing = Self::load(storage, &name)?;
        let object = Self::from_request(existing, call, storage)?;
        storage.put_json(&Self::row(&name), &object);
        Ok(Reply::empty())
    }
}
