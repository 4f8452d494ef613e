//! Writes objects of a backup through the endpoints of the new mount.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use serde::Serialize;
use serde_json::{Map, Value};

use super::MountImport;
use super::settings::{RequestFields, rename};
use crate::{Call, Caller, ClientConnection, EngineError, FieldData, Operation, Permissions, Request, Route, Storage};
use coffer_types::{ApiPath, RequestId};
use coffer_vault_backup::BackupError;

/// Permissions of the operator who moves in.
#[derive(Debug)]
struct AllPermissions;

impl Permissions for AllPermissions {
    fn allow(&self, _: Operation, _: &str) -> bool {
        true
    }
}

impl MountImport<'_> {
    /// Writes an object to the endpoint `path` below the mount. Reports whether it was written; if not, the report of the move contains the
    /// engine's reason.
    ///
    /// Only for endpoints that contact no other server and read no other objects: rows that were written before may be gone.
    ///
    /// # Errors
    /// If the rows cannot be saved.
    pub fn create(&mut self, path: &str, stored: Map<String, Value>) -> Result<bool, BackupError> {
        self.create_then(path, stored, |_| ())
    }

    /// Writes an object as [`Self::create`] does, then calls `change` if it was written: for values that requests cannot set.
    ///
    /// # Errors
    /// If the rows cannot be saved.
    pub fn create_then(
        &mut self,
        path: &str,
        stored: Map<String, Value>,
        change: impl FnOnce(&mut Storage<'_>),
    ) -> Result<bool, BackupError> {
        match self.request(path, stored, change)? {
            Ok(()) => Ok(true),
            Err(error) => {
                self.lose(path, error);
                Ok(false)
            }
        }
    }

    /// Writes an object for each row below `folder`, to the endpoint `path` with the name of the row. `adapt` changes the stored settings
    /// to those of the API.
    ///
    /// # Errors
    /// If a row is damaged, or the rows cannot be saved.
    pub fn create_all(
        &mut self,
        folder: &str,
        path: &str,
        objects: &'static str,
        adapt: impl Fn(&mut Map<String, Value>),
    ) -> Result<(), BackupError> {
        let (backup, folder) = (self.backup, format!("{}{folder}", self.entry.rows));
        for row in backup.scan(&folder) {
            let row = row?;
            let path = [path, &row.key[folder.len()..]].concat();
            let mut stored = row.json()?;
            adapt(&mut stored);
            if self.create(&path, stored)? {
                self.report.carry(objects);
            }
        }
        Ok(())
    }

    /// Writes the configuration in `row` to the endpoint of the same path, if there is one.
    ///
    /// # Errors
    /// If the row is damaged, or the rows cannot be saved.
    pub fn configure(&mut self, row: &str, adapt: impl Fn(&mut Map<String, Value>)) -> Result<(), BackupError> {
        let Some(mut stored) = self.backup.json(&format!("{}{row}", self.entry.rows))? else { return Ok(()) };
        adapt(&mut stored);
        self.create(row, stored).map(drop)
    }

    /// Stores the configuration in `row` as `parse` returns it, without the endpoint of the same path, which contacts other servers or reads
    /// other objects.
    ///
    /// # Errors
    /// If the row is damaged, or the rows cannot be saved.
    pub fn store_config<T: Serialize>(
        &mut self,
        row: &str,
        names: &[(&str, &str)],
        parse: impl FnOnce(&FieldData) -> Result<T, EngineError>,
    ) -> Result<(), BackupError> {
        let Some(mut stored) = self.backup.json(&format!("{}{row}", self.entry.rows))? else { return Ok(()) };
        rename(&mut stored, names);
        match self.fields(row, stored).and_then(|fields| parse(&fields)) {
            Ok(config) => self.write(|storage| storage.put_json(row, &config)),
            Err(error) => {
                self.lose(row, error);
                Ok(())
            }
        }
    }

    /// Converts stored settings to the request fields of the endpoint `path`, for objects that [`Self::create`] cannot write. Settings that
    /// the endpoint doesn't have are lost.
    ///
    /// # Errors
    /// If a field has a wrong type, or the endpoint does not exist.
    pub fn fields(&mut self, path: &str, stored: Map<String, Value>) -> Result<FieldData, EngineError> {
        let (route, _) = self.engine.find(Operation::Update, path).map_err(|_| unsupported_name())?;
        self.fields_of(route, path, stored)
    }

    fn fields_of(&mut self, route: &Route, path: &str, stored: Map<String, Value>) -> Result<FieldData, EngineError> {
        let RequestFields { data, unsupported } = RequestFields::new(route.fields, stored);
        for name in unsupported {
            self.lose(path, format!("Coffer has no setting {name}"));
        }
        route.fields.check(&data)?;
        Ok(data)
    }

    fn request(
        &mut self,
        path: &str,
        stored: Map<String, Value>,
        change: impl FnOnce(&mut Storage<'_>),
    ) -> Result<Result<(), EngineError>, BackupError> {
        let (engine, mount, now) = (self.engine, self.mount, self.now);
        let Ok((route, captures)) = engine.find(Operation::Update, path) else { return Ok(Err(unsupported_name())) };
        let request = match self.fields_of(route, path, stored).and_then(|data| write_request(&[self.path, path].concat(), data)) {
            Ok(request) => request,
            Err(error) => return Ok(Err(error)),
        };
        let (caller, permissions) = (Caller::default(), &AllPermissions);
        let call =
            Call { request: &request, operation: Operation::Create, path, route, captures, caller: &caller, permissions, mount, now };
        // Handlers only wait for other servers and for slow computations.
        let result = self.write(|storage| {
            let result = engine.handle(&call, storage).now_or_never();
            if matches!(result, Some(Ok(_))) {
                change(storage);
            }
            result
        })?;
        let waiting = || Err(EngineError::invalid("another server must be reachable: write the object again"));
        Ok(result.unwrap_or_else(waiting).map(drop))
    }
}

fn unsupported_name() -> EngineError {
    EngineError::invalid("Coffer doesn't support the name")
}

fn write_request(path: &str, data: FieldData) -> Result<Request, EngineError> {
    Ok(Request {
        id: RequestId::new("move-in"),
        operation: Operation::Update,
        namespace: String::new(),
        path: ApiPath::parse(path).map_err(|_| unsupported_name())?,
        headers_only: false,
        data,
        token: None,
        wrap_ttl: None,
        headers: BTreeMap::new(),
        connection: ClientConnection::default(),
        upload: None,
        snapshot: None,
        exact_numbers: None,
    })
}
