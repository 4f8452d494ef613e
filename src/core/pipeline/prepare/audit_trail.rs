//! Audit records of a request: one before it runs, one before the client receives the response. Both fail closed.
//!
//! If every device fails, the request is rejected. Requests that an operator needs to repair the devices are exempt: their records go to
//! the last resort.
//!
//! The trail collects the details of a request on its way through the pipeline, so that the record of a rejection has all of them.

use std::pin::pin;
use std::sync::{Arc, LazyLock, OnceLock};

use serde_json::{Map, Value};

use super::auditor::Auditor;
use super::context::{RequestContext, RequestOrigin};
use super::identify::RequestIdentity;
use super::permit::Permit;
use super::route::RoutedRequest;
use crate::access::token::client_id;
use crate::access::wrapping;
use crate::api::running_version;
use crate::audit::ActiveDevices;
use crate::base::{RequestError, Response};
use crate::mounts::{MountTableError, MountedEngine};
use coffer_audit as audit;
use coffer_audit::{AuditWrapInfo, Event, IssuedToken, Phase, PolicyDecision, RecordCache, RequestMount, ResponseInfo, TokenInfo};
use coffer_pool::holding_slot;
use coffer_sdk::{AuthInfo, Caller, EngineError, MountClass, Operation, Route};
use coffer_types::{Namespace, Secret, Timestamp};

/// The fields in which an undo reports its writes. They are as readable as the path of any other write.
static OBJECT_FIELDS: LazyLock<Vec<String>> = LazyLock::new(|| ["path", "name_path", "action"].map(str::to_owned).into());
/// The field in which a task names the version of a secret.
static TASK_FIELDS: LazyLock<Vec<String>> = LazyLock::new(|| vec!["version".to_owned()]);

/// Details of a request, and which records were written.
pub struct AuditTrail<'r> {
    auditor: &'r Auditor,
    ctx: RequestContext<'r>,
    devices: Arc<ActiveDevices>,
    namespace: Arc<Namespace>,
    mounted: Option<Arc<MountedEngine>>,
    caller: Arc<Caller>,
    client_id: OnceLock<String>,
    token: Option<TokenInfo<'static>>,
    has_limited_token: bool,
    policy_result: Option<Result<Vec<String>, ()>>,
    operation: Operation,
    is_logged: bool,
    is_task: bool,
    route: Option<&'static Route>,
    /// Audit devices at the start of the request.
    initial_devices: audit::DeviceMap,
    cache: RecordCache,
    control_group: Option<Box<Value>>,
}

impl<'r> AuditTrail<'r> {
    pub fn open(auditor: &'r Auditor, ctx: RequestContext<'r>) -> Result<Self, RequestError> {
        let devices = auditor.audit.devices().map_err(no_devices)?;
        let operation = ctx.request.operation;
        let initial_devices = devices.broker.devices();
        Ok(Self {
            auditor,
            ctx,
            devices,
            namespace: Arc::default(),
            mounted: None,
            caller: Arc::default(),
            client_id: OnceLock::new(),
            token: None,
            has_limited_token: false,
            policy_result: None,
            operation,
            is_logged: false,
            is_task: false,
            route: None,
            initial_devices,
            cache: RecordCache::default(),
            control_group: None,
        })
    }

    /// Begins an attempt, whose details may differ from those of the previous one.
    pub(super) fn set_mount(&mut self, routed: &RoutedRequest<'_>) {
        self.cache = RecordCache::default();
        self.namespace.clone_from(&routed.namespace);
        self.mounted.clone_from(&routed.mounted);
        self.route = routed.route();
    }

    /// Returns the route of the latest attempt.
    pub fn route(&self) -> Option<&'static Route> {
        self.route
    }

    /// Returns the mount of the latest attempt.
    pub fn mounted(&self) -> Option<&MountedEngine> {
        self.mounted.as_deref()
    }

    /// Reports whether the endpoint returns wrapped data, or details of it.
    fn is_about_wrapping(&self) -> bool {
        self.route.is_some_and(|route| route.is_never_wrapped)
    }

    pub(super) fn set_identity(&mut self, identity: &RequestIdentity) {
        self.caller = identity.caller.clone();
        self.client_id.take();
        self.has_limited_token =
            self.ctx.approvals.resumed().is_none() && identity.token.as_ref().is_some_and(|token| token.entry.num_uses > 0);
        self.token = identity.token.as_ref().or(identity.optional_token.as_ref()).map(|token| TokenInfo {
            token_type: token.entry.kind_name(),
            ttl: token.entry.creation_ttl_secs,
            issued: Timestamp(token.entry.issued_ms),
            remaining_uses: token.entry.num_uses.into(),
        });
    }

    /// Records that the request is authorized.
    pub(super) fn set_permitted(&mut self, permit: &Permit) {
        self.policy_result = Some(Ok(permit.granting().to_vec()));
        self.control_group = permit.approval().cloned().map(Box::new);
    }

    /// Records that policies deny the request.
    pub(super) fn set_denied(&mut self) {
        self.policy_result = Some(Err(()));
    }

    pub(super) fn set_operation(&mut self, operation: Operation) {
        self.operation = operation;
    }

    /// Reports whether the token has a limited number of uses, which rejected requests consume too.
    pub fn has_limited_token(&self) -> bool {
        self.has_limited_token
    }

    /// Wrapping endpoints need no token, so their handlers authorize a caller who names the token of another. A denial counts as a use.
    pub fn set_handler_error(&mut self, error: &RequestError) {
        if self.is_about_wrapping() && matches!(error, RequestError::Denied | RequestError::Engine(EngineError::Denied)) {
            self.has_limited_token = self.token.as_ref().is_some_and(|token| token.remaining_uses > 0);
        }
    }

    /// Records that the use of the token is committed, so that a rejection consumes no other.
    pub fn set_use_consumed(&mut self) {
        self.has_limited_token = false;
    }

    /// Records the request, once for all retries.
    pub async fn record_request(&mut self, _: &Permit) -> Result<(), RequestError> {
        self.log_request().await
    }

    /// Records a request that is stored instead of run.
    pub async fn record_deferral(&mut self, details: Value) -> Result<(), RequestError> {
        self.control_group = Some(Box::new(details));
        self.log_request().await
    }

    /// Records work of the server itself, before it runs.
    pub async fn record_task(&mut self, mounted: Arc<MountedEngine>, caller: Caller) -> Result<(), RequestError> {
        self.namespace = mounted.mount.namespace.clone();
        self.mounted = Some(mounted);
        self.caller = Arc::new(caller);
        self.is_task = true;
        self.log_request().await
    }

    /// Ignores a failure, because there is no response to withhold.
    pub async fn record_task_outcome(&self, error: Option<&str>) {
        let _ = self.log(Phase::Response, error, Some(ResponseInfo::default())).await;
    }

    async fn log_request(&mut self) -> Result<(), RequestError> {
        if !self.is_logged {
            self.log(Phase::Request, None, None).await.map_err(|()| RequestError::Audit)?;
            self.is_logged = true;
        }
        Ok(())
    }

    /// Records the response. If this fails, the write stays committed, but the client doesn't receive the response.
    pub async fn record_response(&mut self, response: &Response) -> Result<(), RequestError> {
        // The request may have enabled or disabled devices.
        self.devices = self.auditor.audit.devices().unwrap_or_else(|_| self.devices.clone());
        let empty = Vec::new();
        let (unwrapped, unwrapped_auth) = self.unwrapped(response).unwrap_or_default();
        let is_wrapped = response.wrap_info.is_some();
        let auth = if is_wrapped { None } else { response.auth.as_ref().or(unwrapped_auth.as_ref()) };
        let info = ResponseInfo {
            data: if is_wrapped { None } else { response.data.as_ref().or(unwrapped.as_ref()) },
            lease_id: &response.lease_id,
            warnings: if is_wrapped { &empty } else { &response.warnings },
            login: auth.map(|auth| IssuedToken {
                client_token: &auth.client_token,
                display_name: &auth.display_name,
                has_new_entity: auth.has_new_entity,
                block: &auth.fields,
            }),
            wrapped: response.wrap_info.as_ref().map(|wrap| AuditWrapInfo {
                token: &wrap.token,
                accessor: &wrap.accessor,
                ttl: wrap.ttl,
                creation_time: &wrap.creation_time,
                creation_path: &wrap.creation_path,
                wrapped_accessor: &wrap.wrapped_accessor,
            }),
        };
        self.log(Phase::Response, None, Some(info)).await.map_err(|()| RequestError::AuditResponse)
    }

    /// Returns the data and the token of an unwrapped response, which the client receives as the text that was wrapped.
    fn unwrapped(&self, response: &Response) -> Option<(Option<Map<String, Value>>, Option<AuthInfo>)> {
        if !self.is_about_wrapping() || self.initial_devices.is_empty() {
            return None;
        }
        // The raw body of a plugin is no envelope: the fields of a login, which are not hashed, may hold secrets there.
        let raw = response.raw.as_ref().filter(|raw| raw.content_type != wrapping::raw::BODY_TYPE)?;
        let mut envelope: Map<String, Value> = serde_json::from_slice(&raw.bytes).ok()?;
        let mut object = |name: &str| serde_json::from_value::<Map<String, Value>>(envelope.remove(name)?).ok();
        let auth = object("auth").map(|fields| {
            let client_token = Secret::new(fields.get("client_token").and_then(Value::as_str).unwrap_or_default().to_owned());
            AuthInfo { client_token, display_name: String::new(), has_new_entity: false, fields }
        });
        Some((object("data"), auth))
    }

    /// Records a rejected request. Returns the error for the client.
    pub async fn record_rejection(&mut self, error: RequestError) -> RequestError {
        if matches!(error, RequestError::Audit) {
            return error;
        }
        let (status, errors) = (self.auditor.error_status)(&error);
        let text = match &error {
            RequestError::Denied if self.ctx.request.token.is_none() => error.to_string(),
            RequestError::Engine(EngineError::BadLogin { .. }) => "invalid credentials".to_owned(),
            _ => errors.join("; "),
        };
        let data = (status == 400).then(|| Map::from_iter([("error".to_owned(), errors.join("; ").into())]));
        // A request to a locked namespace is rejected before it is routed.
        if let (None, Ok(namespaces)) = (&self.mounted, self.auditor.context.namespaces()) {
            self.namespace = namespaces.of_path(self.ctx.request.path.as_str()).clone();
        }
        // Record the request too: every probe must be visible.
        if !self.is_logged && self.log(Phase::Request, Some(&text), None).await.is_err() {
            return RequestError::Audit;
        }
        self.is_logged = true;
        // Ignore a failure: the client must learn whether a write happened.
        let _ = self.log(Phase::Response, Some(&text), Some(ResponseInfo { data: data.as_ref(), ..ResponseInfo::default() })).await;
        error
    }

    async fn log(&self, phase: Phase, error: Option<&str>, response: Option<ResponseInfo<'_>>) -> Result<(), ()> {
        // Devices that recorded the request also record the response, although the request may have disabled them.
        let current = self.devices.broker.devices();
        let devices = if current.is_empty() { &self.initial_devices } else { &current };
        if devices.is_empty() {
            return Ok(());
        }
        let version = self.mounted.as_deref().map(running_version).unwrap_or_default();
        let names_objects = self.route.is_some_and(|route| route.spans_mounts);
        let mount = self.mounted.as_ref().map(|mounted| RequestMount {
            mount_point: &mounted.mount.path,
            mount_type: &mounted.row.kind,
            mount_accessor: &mounted.row.accessor,
            mount_class: match mounted.class {
                MountClass::Secret => "secret",
                MountClass::Auth => "auth",
            },
            running_version: &version,
            plain_request_keys: if self.is_task { &TASK_FIELDS } else { mounted.row.config.list("audit_non_hmac_request_keys") },
            plain_response_keys: if names_objects { &OBJECT_FIELDS } else { mounted.row.config.list("audit_non_hmac_response_keys") },
        });
        let namespaces = self.auditor.context.namespaces().unwrap_or_default();
        let event = Event {
            phase,
            time: self.auditor.context.now(),
            request: self.ctx.request,
            namespace: Some(&*self.namespace).filter(|namespace| !namespace.is_root()),
            headers: &self.auditor.settings.audited_headers(),
            operation: self.operation,
            caller: &self.caller,
            caller_namespace: namespaces.by_id(&self.caller.namespace).map_or("", |namespace| &namespace.path),
            shown: self.token,
            client_id: self.client_id.get_or_init(|| client_id(&self.caller)),
            verdict: self.policy_result.as_ref().map(|result| match result {
                Ok(granting) => PolicyDecision::Allowed(granting),
                Err(()) => PolicyDecision::Denied,
            }),
            place: mount,
            error,
            answer: response,
            from_secondary: match self.ctx.origin {
                RequestOrigin::Client | RequestOrigin::ClientOfStandby => None,
                RequestOrigin::Secondary { id, .. } => Some(id),
            },
            control_group: self.control_group.as_deref(),
            cache: Some(&self.cache),
        };
        let last_resort = &self.auditor.audit.last_resort;
        match holding_slot(pin!(audit::log(devices, &event))).await {
            Ok(true) => {}
            Ok(false) => Box::pin(last_resort.record_unselected(devices, &event)).await,
            Err(_) if self.route.is_some_and(|route| route.last_resort) => last_resort.record(devices, &event).await.map_err(drop)?,
            Err(_) => return Err(()),
        }
        Ok(())
    }
}

fn no_devices(error: MountTableError) -> RequestError {
    match error {
        MountTableError::Sealed(_) => RequestError::Sealed,
        MountTableError::NotActive => RequestError::NoActive,
        MountTableError::Barrier(error) => EngineError::Barrier(error).into(),
    }
}
